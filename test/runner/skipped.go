package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// skipped lists what the machine lacks, and under each reason the tests that skipped for it.
func skipped(results []result) string {
	tests := make(map[string]map[string][]string) // by reason and package
	for _, res := range results {
		for test, reason := range res.log.Unmet() {
			if tests[reason] == nil {
				tests[reason] = make(map[string][]string)
			}
			tests[reason][res.Dir] = append(tests[reason][res.Dir], test)
		}
	}
	var b strings.Builder
	for _, reason := range slices.Sorted(maps.Keys(tests)) {
		fmt.Fprintf(&b, "SKIPPED, %s\n", reason)
		for _, dir := range slices.Sorted(maps.Keys(tests[reason])) {
			fmt.Fprintf(&b, "    %s: %s\n", dir, firstNames(tests[reason][dir]))
		}
	}
	return b.String()
}

// firstNames keeps the list short, because a missing server skips hundreds of tests.
func firstNames(tests []string) string {
	const shown = 3
	tests = slices.Compact(slices.Sorted(slices.Values(tests))) // a package may run twice
	if len(tests) <= shown {
		return strings.Join(tests, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(tests[:shown], ", "), len(tests)-shown)
}

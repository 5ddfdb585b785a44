//go:build linux

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// report prints a result, and the tests that were skipped in it.
func (o options) report(r result) {
	switch {
	case o.verbose:
		fmt.Fprint(o.out, r.output, strings.Join(r.freezes, ""))
	case r.failed:
		fmt.Fprint(o.out, r.log.Failures(), strings.Join(r.freezes, ""))
	}
	verdict, skipped := "ok  ", ""
	if r.failed {
		verdict = "FAIL"
	} else if !r.ran() || len(r.freezes) == 0 {
		verdict = "none" // the run proves nothing
	}
	if tests := r.log.TopLevel("SKIP"); len(tests) > 0 {
		skipped = "  skipped: " + strings.Join(tests, " ")
	}
	fmt.Fprintf(o.out, "%s %s  seed %d  %.0fs  %d %ss%s\n", verdict, r.dir, r.seed, r.took.Seconds(), len(r.freezes), o.disturbance(), skipped)
}

// disturbance returns "pause" or "freeze", depending on the mode.
func (o options) disturbance() string {
	if len(o.pause) > 0 {
		return "pause"
	}
	return "freeze"
}

// matches reports whether the package has a test or subtest that matches the pattern.
func (r result) matches() bool {
	return !strings.Contains("\n"+r.output, "\ntesting: warning: no tests to run")
}

// ran reports whether any test or subtest without subtests has passed. A parent whose subtests were
// all skipped does not count.
func (r result) ran() bool {
	tests := slices.Collect(maps.Keys(r.log.Verdicts))
	return r.matches() && slices.ContainsFunc(tests, func(test string) bool {
		return r.log.Verdicts[test] == "PASS" && !slices.ContainsFunc(tests, func(sub string) bool { return strings.HasPrefix(sub, test+"/") })
	})
}

// judge returns an error if a test has failed, or if a package was not really tested, because all its
// tests were skipped or it had no freeze or pause.
func (o options) judge(all []result) error {
	if failed := slices.DeleteFunc(slices.Clone(all), func(r result) bool { return !r.failed }); len(failed) > 0 {
		return o.listFailures(failed)
	}
	if !slices.ContainsFunc(all, result.matches) {
		return fmt.Errorf("no test matches %q", o.run)
	}
	var errs []error
	for runs := range slices.Chunk(all, len(o.seeds)) {
		switch dir := runs[0].dir; {
		case !runs[0].matches(): // the pattern is for another package
		case !slices.ContainsFunc(runs, result.ran):
			errs = append(errs, fmt.Errorf("%s has skipped all tests: add V=1 to see why", dir))
		case slices.ContainsFunc(runs, func(r result) bool { return len(r.freezes) > 0 }):
		case len(o.pause) > 0:
			errs = append(errs, fmt.Errorf("no goroutine of %s has paused: name in PAUSE code that its tests run on the real clock, or add COUNT=%d", dir, 20*o.count))
		default:
			errs = append(errs, fmt.Errorf("%s has ended before the first freeze: repeat its tests with COUNT=%d", dir, 20*o.count))
		}
	}
	return errors.Join(errs...)
}

// listFailures prints the command that reproduces each failure, and returns an error with advice.
func (o options) listFailures(failed []result) error {
	fmt.Fprintln(o.out)
	for _, r := range failed {
		// Keep the same selection of tests, because a different one would shift where the freezes hit.
		command := fmt.Sprintf("make stall PACKAGES=%s SEEDS=%d", r.dir, r.seed)
		if o.run != "" {
			command += " RUN='" + o.run + "'"
		}
		if len(o.pause) > 0 {
			command += " PAUSE='" + strings.Join(o.pause, " ") + "'"
		}
		if o.count != 1 {
			command += fmt.Sprint(" COUNT=", o.count)
		}
		tests := r.log.TopLevel("FAIL")
		if len(tests) == 0 {
			tests = []string{"the test process"}
		}
		for _, test := range tests {
			fmt.Fprintf(o.out, "%s fails: %s\n", test, command)
		}
	}
	if i := slices.IndexFunc(failed, func(r result) bool { return len(r.freezes) == 0 }); i >= 0 {
		return fmt.Errorf("%s fails without a %s: run go test %[1]s first", failed[i].dir, o.disturbance())
	}
	if len(o.pause) > 0 {
		return errors.New("the code has a race, or a test is in a hurry: read the code around the last pauses before the failure")
	}
	return errors.New("a test needs a virtual clock, or generous timeouts: see docs/internals/testing.md. A seed may hit another place next time")
}

package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/pawlock/pawl/test/internal/golist"
)

// listedJobs returns one job for each package in the file o.list, whose lines are "PACKAGE TEST".
func (o options) listedJobs(ctx context.Context) (jobs []job, err error) {
	text, err := os.ReadFile(o.list)
	if err != nil {
		return nil, err
	}
	var dirs []string
	tests := make(map[string][]string)
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) != 2 {
			return nil, fmt.Errorf("%s: got the line %q, want a package and a test", o.list, line)
		}
		dir := fields[0]
		if tests[dir] == nil {
			dirs = append(dirs, dir)
		}
		tests[dir] = append(tests[dir], fields[1])
	}
	for _, dir := range dirs {
		found, err := golist.WithTests(ctx, []string{dir})
		if err != nil {
			return nil, err
		}
		if len(found) != 1 {
			return nil, fmt.Errorf("%s: %s is not a package with tests", o.list, dir)
		}
		jobs = append(jobs, job{build: build{found[0], o.withRace(false)}, only: tests[dir]})
	}
	return jobs, nil
}

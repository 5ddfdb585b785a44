package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/test/internal/testlog"
)

// A result is the outcome of a job.
type result struct {
	job
	err             error
	stdout, stderr  string
	log             testlog.Log
	later           []testserver.Later
	took, processor time.Duration // wall and CPU time; the CPU time includes servers that the tests have reaped
}

func (r *runner) run(ctx context.Context, j job) result {
	res := result{job: j}
	cmd := exec.CommandContext(ctx, r.binaries[j.build], "-test.v", "-test.paniconexit0", "-test.timeout="+r.timeout.String(),
		fmt.Sprint("-test.short=", r.short), fmt.Sprint("-test.count=", r.count), "-test.cpu="+r.cpu,
		"-test.run="+pattern(j.only), "-test.skip="+pattern(j.without))
	later := "" // a job for selected tests can't defer them again
	if len(j.only) == 0 {
		later = r.binaries[j.build] + ".later"
	}
	var stdout, stderr strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr = j.Dir, &stdout, &stderr
	cmd.Env = append(cmd.Environ(), testserver.LaterEnv+"="+later,
		"TESTS_PASSED=") // a test that runs make test must not use this run's record
	cmd.WaitDelay = time.Minute // a child that the test leaves running keeps the pipe open
	began := time.Now()
	res.err = cmd.Run()
	res.took = time.Since(began)
	if s := cmd.ProcessState; s != nil {
		res.processor = s.UserTime() + s.SystemTime()
	}
	res.stdout, res.stderr, res.log = stdout.String(), stderr.String(), testlog.Parse(stdout.String())
	for _, test := range j.only {
		if res.err == nil && res.log.Verdicts[test] == "" {
			res.err = fmt.Errorf("%s is listed or has asked to run later, and did not run: its name must be the same in each run", test)
		}
	}
	if later != "" {
		var err error
		res.later, err = readLater(later)
		res.err = errors.Join(res.err, err)
	}
	return res
}

// pattern returns the value for -run or -skip that matches exactly these tests.
func pattern(tests []string) string {
	var each []string
	for _, test := range tests {
		each = append(each, "^"+strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^")+"$")
	}
	return strings.Join(each, "|")
}

// readLater returns the deferred tests that the file lists, without duplicates.
func readLater(name string) (all []testserver.Later, err error) {
	text, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for d := json.NewDecoder(bytes.NewReader(text)); err == nil && d.More(); {
		var l testserver.Later
		if err = d.Decode(&l); err == nil && !slices.ContainsFunc(all, func(o testserver.Later) bool { return o.Test == l.Test }) {
			all = append(all, l)
		}
	}
	return all, err
}

// command returns the command that reruns the failed tests.
func (res result) command() string {
	tests := res.log.TopLevel("FAIL")
	if len(tests) == 0 {
		tests = res.only
	}
	if len(tests) == 0 {
		return "go test " + res.build.String()
	}
	return fmt.Sprintf("go test %s -run '%s'", res.build, pattern(tests))
}

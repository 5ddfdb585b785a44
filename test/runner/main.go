// Command runner runs the tests of make test and make test-all within the budget of the machine.
// It compiles all packages first. Then it runs them in the order of its arguments, two for each
// processor at once. Then it runs the tests that have asked testserver.Needs for another build,
// and last, one by one, those that need the machine to themselves. With -short it leaves out both.
//
//	go run ./test/runner -watch='. ./memory' ./cmd/pawl . ./memory
//
// A test that needs a later round skips itself in the first round. If it does not run in a later
// round either, the whole run fails. make test has only the first round. Plain go test has only one
// round, and skips no test for its needs.
//
// With -passed, a run that was interrupted or has failed continues with the packages that have not passed.
//
// The runner prints the time of each package, and how much processor time it took. At the end it
// lists the tests that skipped because the machine lacks a tool or a permission.
//
// The tests run with GOGC=400 and GOMEMLIMIT=2GiB, unless you set those variables. Benchmarks keep Go's defaults.
//
// Package testserver has the other limits of the budget. For each processor, it allows:
//   - two parallel tests in a package whose TestMain calls testserver.Run, and else one, but fewer
//     if the limit of open files is low;
//   - one etcd, ZooKeeper or NATS server that starts, or one database that is set up;
//   - one test that needs a Processor.
//
// The last two limits count all packages of a clone together, and make a test wait for its turn.
// After two minutes the test goes on anyway, so they can't cause a deadlock.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// packagesPerProcessor is how many packages run concurrently per processor. It is more than one,
// because most tests mostly wait.
const packagesPerProcessor = 2

type options struct {
	watch        []string // patterns of the packages that run under the race detector
	twice        []string // patterns of the watched packages that also run without it
	race, noRace bool     // turn the race detector on or off for all tests, whatever they request
	short        bool
	verbose      bool
	count        int
	cpu          string // values of GOMAXPROCS, with commas
	timeout      time.Duration
	passed       string // see pass
	list         string // see listedJobs
	out          io.Writer
}

func main() {
	o := options{out: os.Stdout}
	watch := flag.String("watch", "", "the `packages` that run under the race detector")
	twice := flag.String("twice", "", "those `packages` of -watch that also run without the race detector")
	flag.BoolVar(&o.race, "race", false, "run all tests under the race detector")
	flag.BoolVar(&o.noRace, "no-race", false, "run no test under the race detector")
	flag.BoolVar(&o.short, "short", false, "as for go test, and leave out the tests that need a later round")
	flag.BoolVar(&o.verbose, "v", false, "as for go test")
	flag.IntVar(&o.count, "count", 1, "as for go test")
	flag.StringVar(&o.cpu, "cpu", "", "as for go test")
	flag.DurationVar(&o.timeout, "timeout", time.Hour, "as for go test")
	flag.StringVar(&o.passed, "passed", "", "record in this `file` each package that passes, and leave out what it already has")
	flag.StringVar(&o.list, "list", "", "run only the tests in this `file`, whose lines name a package and a test")
	flag.Parse()
	o.watch, o.twice = strings.Fields(*watch), strings.Fields(*twice)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := o.runAll(ctx, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(1)
	}
}

// A runner is one run of all tests.
type runner struct {
	options
	scratch  string
	binaries map[build]string
	earlier  passes

	mu      sync.Mutex // also guards out
	results []result
}

func (o options) runAll(ctx context.Context, patterns []string) error {
	scratch, err := os.MkdirTemp("", "pawl-tests-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	earlier, err := readPasses(o.passed)
	if err != nil {
		return err
	}
	r := &runner{options: o, scratch: scratch, binaries: make(map[build]string), earlier: earlier}

	first, err := o.firstJobs(ctx, patterns)
	if err != nil {
		return err
	}
	if !o.short {
		first = withoutShortPasses(first, earlier)
	}

	defer func() { fmt.Fprint(o.out, skipped(r.results)) }()
	atOnce := packagesPerProcessor * runtime.GOMAXPROCS(0)
	if err := r.round(ctx, first, atOnce); err != nil {
		return err
	}
	if o.short {
		return summary(r.results)
	}
	together, alone := o.laterJobs(r.results)
	if err := r.round(ctx, together, atOnce); err != nil {
		return err
	}
	if err := r.round(ctx, alone, 1); err != nil {
		return err
	}
	return summary(r.results)
}

var crashLine = regexp.MustCompile(`(?m)^(panic:|fatal error:|SIG[A-Z]+:|WARNING: DATA RACE).*`)

// summary returns nil if all tests have passed. Otherwise it returns a short description of the
// failures, because readers may see only the end of a long log.
func summary(results []result) error {
	const maxReasons, maxLength = 5, 600
	var reasons, commands []string
	for _, res := range results {
		if res.err != nil {
			reasons = slices.Concat(reasons, crashLine.FindAllString(res.stderr, 1), res.log.Reasons())
			commands = append(commands, res.command())
		}
	}
	if len(commands) == 0 {
		return nil
	}
	text := "tests have failed.\n"
	for _, reason := range reasons[:min(len(reasons), maxReasons)] {
		text += fmt.Sprintf("%.*s\n", maxLength, reason)
	}
	return errors.New(text + "To run them again:\n" + strings.Join(commands, "\n"))
}

// round compiles the jobs and runs them. A failing test is recorded as a result, and is not returned
// as an error.
func (r *runner) round(ctx context.Context, jobs []job, atOnce int) error {
	jobs = r.skipPassed(jobs)
	if err := r.compile(ctx, jobs); err != nil {
		return err
	}
	var wg sync.WaitGroup
	running := make(chan struct{}, atOnce)
	for _, j := range jobs {
		running <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			defer func() { <-running }()
			res := r.run(ctx, j)
			if res.err == nil {
				res.err = r.recordPass(res)
			}
			r.report(res)
		})
	}
	wg.Wait()
	return ctx.Err()
}

// skipPassed returns the jobs that have not passed in an earlier run. The others keep their results,
// which name the tests that they left for a later round.
func (r *runner) skipPassed(jobs []job) (left []job) {
	for _, j := range jobs {
		p, passed := r.earlier.find(j, r.short)
		if !passed {
			left = append(left, j)
			continue
		}
		r.results = append(r.results, result{job: j, later: p.Later})
		fmt.Fprintf(r.out, "ok   %-40s passed in an earlier run\n", j.build)
	}
	return left
}

func (r *runner) report(res result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.results = append(r.results, res)
	verdict := "ok  "
	switch {
	case r.verbose:
		fmt.Fprint(r.out, res.stdout, res.stderr)
	case res.err != nil:
		fmt.Fprint(r.out, res.log.Failures(), res.stderr)
	}
	if res.err != nil {
		verdict = "FAIL"
		fmt.Fprintln(r.out, res.err)
	}
	notes := ""
	if res.race {
		notes += "  race"
	}
	if len(res.only) > 0 {
		notes += "  " + strings.Join(res.only, " ")
	}
	fmt.Fprintf(r.out, "%s %-40s %6.1fs %6.1fs of processor%s\n", verdict, res.Dir, res.took.Seconds(), res.processor.Seconds(), notes)
}

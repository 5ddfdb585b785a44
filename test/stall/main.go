//go:build linux

// Command stall runs the tests of packages while it freezes the test process, or one of its
// servers or children, for up to three seconds. It lists the tests that fail, and then ends with 1.
//
//	go run ./test/stall -seeds '1 2 3' -run Renew ./etcd ./zookeeper
//
// With -pause it freezes no process. Single goroutines pause instead, while the others go on.
//
//	go run ./test/stall -pause './file ./internal/backlog' -run Conformance ./file
//
// A seed decides when a freeze begins, how long it lasts and whom it hits. The tests keep their
// own pace, so the same seed hits the same place often, but not always.
//
// For a run that fails, stall prints the output and the time of each freeze, and the command that
// repeats the run.
//
// A run shows nothing if it ends before the first freeze, or if all its tests skip. Its line then
// says "none", and make stall fails if all seeds of a package say so. It passes over a package in
// which no test matches RUN. Each line also names the tests that skipped.
//
// make stall freezes processes with ptrace, so it needs Linux. No process gets a signal, and a
// server that the test has stopped stays stopped. If you kill make stall, the kernel lets the
// frozen processes go on. A process can have only one tracer, so make stall does not freeze one
// that is traced already.
//
// # Pauses of one goroutine
//
// With -pause, which is PAUSE for make, the compiler gets a copy of the named packages, with a call
// before each statement. Every 20 ms it chooses one of the statements that have run. The next
// goroutine that comes there sleeps for 0.1 to 3 s. Nothing pauses in virtual time, or in a program
// that a test builds. PAUSE also takes the files of one package. A run that fails prints the file,
// line and time of each pause. Those are many, so let your test log the time of its failure. A
// pause loses or repeats no request: package faulttest does that.
//
// Use pauses with the conformance suite if you change code in which goroutines share a request or a
// reading of the clock. A pause must hit the right statement, so give the run some minutes. CI runs
// no pauses. When you have found a fault, write a test that makes the pause itself, as
// file/batch_test.go does.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pawlock/pawl/test/internal/golist"
	"github.com/pawlock/pawl/test/internal/testlog"
)

type options struct {
	seeds   []uint64
	run     string
	pause   []string // if set, pause goroutines in these packages instead of freezing processes
	count   int
	verbose bool
	out     io.Writer
}

func main() {
	o := options{out: os.Stdout}
	seeds := flag.String("seeds", "1 2 3", "the `list` of seeds: each package runs once with each")
	flag.StringVar(&o.run, "run", "", "`pattern` of tests, as for go test")
	flag.IntVar(&o.count, "count", 1, "run each test `n` times with each seed, so that a freeze hits a short test too")
	flag.BoolVar(&o.verbose, "v", false, "print the output of tests that pass too")
	paused := flag.String("pause", "", "freeze nothing, but pause single goroutines in the code of these `packages`")
	flag.Parse()
	o.pause = strings.Fields(*paused)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if o.seeds, err = parseSeeds(*seeds); err == nil {
		err = o.stall(ctx, flag.Args())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "stall:", err)
		os.Exit(1)
	}
}

func parseSeeds(list string) (seeds []uint64, err error) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		seed, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%q is no seed: write SEEDS='1 2 3'", word)
		}
		seeds = append(seeds, seed)
	}
	if len(seeds) == 0 {
		return nil, errors.New("there is no seed: write SEEDS='1 2 3'")
	}
	return seeds, nil
}

// stall runs each package that matches the patterns with each seed.
func (o options) stall(ctx context.Context, patterns []string) error {
	if len(patterns) == 0 {
		return errors.New("name the packages: make stall PACKAGES=./etcd")
	}
	if o.count < 1 {
		return fmt.Errorf("COUNT=%d runs no test: write COUNT=1 or more", o.count)
	}
	if _, err := regexp.Compile(o.run); err != nil {
		return fmt.Errorf("RUN is no pattern: %w", err)
	}
	packages, err := golist.WithTests(ctx, patterns)
	if err != nil {
		return err
	}
	if len(packages) == 0 {
		return fmt.Errorf("no package with tests matches %q", strings.Join(patterns, " "))
	}
	scratch, err := os.MkdirTemp("", "pawl-stall-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	build := []string{"test", "-vet=off", "-ldflags=-s -w", "-c"}
	if len(o.pause) > 0 {
		overlay, err := writeOverlay(ctx, o.pause, scratch)
		if err != nil {
			return err
		}
		build = append(build, "-overlay="+overlay)
	}
	var all []result
	for _, p := range packages {
		dir, binary := p.Dir, filepath.Join(scratch, p.Binary)
		if out, err := exec.CommandContext(ctx, "go", append(build, "-o", binary, dir)...).CombinedOutput(); err != nil {
			return fmt.Errorf("build %s: %w\n%s", dir, err, out)
		}
		for _, seed := range o.seeds {
			r, err := o.runOnce(ctx, binary, dir, seed)
			if err != nil {
				return err
			}
			o.report(r)
			all = append(all, r)
		}
	}
	return o.judge(all)
}

// A result is the outcome of one run of a test binary.
type result struct {
	dir     string
	seed    uint64
	output  string
	log     testlog.Log
	failed  bool
	took    time.Duration
	freezes []string // a line for each freeze or pause
}

func (o options) runOnce(ctx context.Context, binary, dir string, seed uint64) (result, error) {
	// Run the test under a shell. The kernel would report each freeze of a direct child to cmd.Wait,
	// which would mistake it for an exit.
	cmd := exec.CommandContext(ctx, "sh", "-c", `"$@"; exit $?`, "sh", binary, "-test.paniconexit0", "-test.timeout=1h",
		"-test.run="+o.run, fmt.Sprint("-test.count=", o.count), "-test.v")
	var out bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second // a child that the test leaves running keeps the pipe open
	disturb := func(running context.Context) ([]string, error) {
		return freezeProcesses(running, cmd.Process.Pid, seed)
	}
	if log := binary + ".pauses"; len(o.pause) > 0 {
		if err := notePauses(cmd, seed, log); err != nil {
			return result{}, err
		}
		disturb = func(running context.Context) ([]string, error) { return awaitPauses(running, log) }
	}
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return result{}, err
	}
	running, ended := context.WithCancel(ctx)
	go func() {
		defer ended()
		_ = cmd.Wait() // ProcessState has the exit status
	}()
	freezes, err := disturb(running)
	if err != nil {
		_ = cmd.Cancel() // the process may have exited already
	}
	<-running.Done()
	if err = errors.Join(err, ctx.Err()); err != nil {
		return result{}, err
	}
	return result{dir, seed, out.String(), testlog.Parse(out.String()), !cmd.ProcessState.Success(), time.Since(began), freezes}, nil
}

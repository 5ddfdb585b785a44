//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/test/internal/testlog"
)

// seedThatHits returns a seed whose first freeze is long, and late enough that a test has started.
func seedThatHits(test bool) uint64 {
	for seed := uint64(0); ; seed++ {
		if s := steps(seed)(); s.test == test && s.frozen == longest && s.run > 500*time.Millisecond {
			return seed
		}
	}
}

func TestAHurriedTestIsFound(t *testing.T) {
	for _, c := range []struct {
		run, hurried string
		seed         uint64
	}{
		{"^Test(Hurried|Patient)$", "TestHurried", seedThatHits(true)},
		{"Server", "TestHurriedWithAServer", seedThatHits(false)},
	} {
		t.Run(c.hurried, func(t *testing.T) {
			t.Parallel()
			var out strings.Builder
			err := options{seeds: []uint64{c.seed}, run: c.run, count: 1, out: &out}.stall(t.Context(), []string{"./testdata/sample"})
			want := fmt.Sprintf("\n\n%s fails: make stall PACKAGES=./testdata/sample SEEDS=%d RUN='%s'\n", c.hurried, c.seed, c.run)
			if err == nil || !strings.HasSuffix(out.String(), want) || !strings.Contains(out.String(), "froze ") {
				t.Errorf("got %v and\n%s\nwant an error, a freeze, and at the end%s", err, &out, want)
			}
		})
	}
}

func TestAPatientTestPasses(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	err := options{seeds: []uint64{seedThatHits(true)}, run: "Patient", count: 1, verbose: true, out: &out}.stall(t.Context(), []string{"./testdata/sample"})
	if err != nil || !strings.Contains(out.String(), "--- PASS: TestPatient") {
		t.Errorf("got %v and\n%s\nwant a pass", err, &out)
	}
}

func TestARunThatShowsNothingIsNotGreen(t *testing.T) {
	const pass, skip = "--- PASS: TestA (0.00s)\n", "--- SKIP: TestB (0.00s)\n"
	for _, c := range []struct {
		output     string
		freezes    int
		failed     bool
		line, want string
	}{
		{pass + skip, 1, false, "ok   ./p  seed 1  0s  1 freezes  skipped: TestB\n", "<nil>"},
		{pass, 0, false, "none ./p", "COUNT=20"},
		{skip, 1, false, "none ./p", "./p has skipped all tests"},
		{pass + "    --- SKIP: TestA/etcd (0.00s)\n", 1, false, "none ./p", "./p has skipped all tests"},
		{pass + "testing: warning: no tests to run\n", 1, false, "none ./p", "no test matches"},
		{"--- FAIL: TestA (0.00s)\n", 0, true, "FAIL ./p", "./p fails without a freeze"},
		{"--- FAIL: TestA (0.00s)\n", 1, true, "FAIL ./p", "a virtual clock, or generous timeouts"},
	} {
		var out strings.Builder
		o := options{seeds: []uint64{1}, count: 1, out: &out}
		r := result{dir: "./p", seed: 1, output: c.output, log: testlog.Parse(c.output), failed: c.failed, freezes: make([]string, c.freezes)}
		o.report(r)
		if err := o.judge([]result{r}); !strings.Contains(fmt.Sprint(err), c.want) || !strings.Contains(out.String(), c.line) {
			t.Errorf("%q with %d freezes: got %q and %v, want %q and %s", c.output, c.freezes, &out, err, c.line, c.want)
		}
	}
}

func TestBadInputIsNamed(t *testing.T) {
	for want, c := range map[string]struct {
		run, pattern string
		count        int
	}{
		"COUNT=0 runs no test":  {"", "./testdata/sample", 0},
		"RUN is no pattern":     {"(", "./testdata/sample", 1},
		"no package with tests": {"", "../internal/golist", 1},
	} {
		err := options{seeds: []uint64{1}, run: c.run, count: c.count}.stall(t.Context(), []string{c.pattern})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestOnlyTheTestAndItsDescendantsAreChosen(t *testing.T) {
	const shell, test, server, worker, stranger = 10, 11, 12, 13, 20
	all := processes{1: {{pid: shell}, {pid: stranger}}, shell: {{pid: test}}, test: {{pid: server}}, server: {{pid: worker}}}
	seen := make(map[string]bool)
	next := steps(1)
	for range 100 {
		s := next()
		if s.frozen > longest {
			t.Errorf("got a freeze of %v, want at most %v", s.frozen, longest)
		}
		var pids []int
		for _, p := range s.choose(all, shell) {
			pids = append(pids, p.pid)
		}
		seen[fmt.Sprint(pids)] = true
	}
	if got, want := fmt.Sprint(seen), "map[[11]:true [12 13]:true [13]:true]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAThawKeepsWhatTheTestDid(t *testing.T) {
	const none = syscall.Signal(0)
	for _, c := range []struct {
		name           string
		before, during syscall.Signal
		want           string
	}{
		{"nothing", none, none, "S"},
		{"stopped before", syscall.SIGSTOP, none, "T"},
		{"stopped meanwhile", none, syscall.SIGSTOP, "T"},
		{"continued meanwhile", syscall.SIGSTOP, syscall.SIGCONT, "S"},
		{"killed meanwhile", none, syscall.SIGKILL, "Z"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := exec.Command("sleep", "3600")
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			pid := cmd.Process.Pid
			defer cmd.Wait()
			defer cmd.Process.Kill()
			reaches := func(state string) {
				t.Helper()
				polltest.Until(t, "the process has the state "+state, func() bool { p, _ := readProcess(pid); return p.state == state })
			}
			syscall.Kill(pid, c.before)
			if c.before != none {
				reaches("T")
			}
			p, _ := readProcess(pid)
			frozen := false
			err := freeze([]process{p}, func() {
				for end := time.Now().Add(time.Minute); !frozen && time.Now().Before(end); time.Sleep(time.Millisecond) {
					now, _ := readProcess(pid)
					frozen = now.state == "t"
				}
				syscall.Kill(pid, c.during)
			})
			if err != nil || !frozen {
				t.Fatalf("got %v and frozen=%v, want it frozen", err, frozen)
			}
			polltest.Until(t, "nobody traces the process", func() bool {
				status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
				return slices.Contains(strings.Split(string(status), "\n"), "TracerPid:\t0")
			})
			reaches(c.want)
		})
	}
}

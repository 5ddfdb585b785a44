//go:build unix

package lab_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/lab"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// asClient, as the first argument, makes the test binary act as a scenario's client.
const asClient = "client-of-a-scenario"

// asLab, as the first argument, makes the test binary run a scenario, print its server's address, and
// then wait.
const asLab = "lab-that-waits"

func waitInTheLab() {
	s, _ := lab.Find("no-ttl")
	lab.Play(context.Background(), s, lab.Options{Client: client(), Over: func(r lab.Report) {
		fmt.Println(r.Servers[0])
		select {}
	}})
}

func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == asClient:
		if err := lab.RunClient(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case len(os.Args) > 1 && os.Args[1] == asLab:
		waitInTheLab()
	default:
		os.Exit(m.Run())
	}
}

// client returns the command line of a client process, which a scenario can stop and kill.
func client() []string { return []string{os.Args[0], asClient} }

func TestScenariosGoAsPredicted(t *testing.T) {
	t.Parallel()
	for _, s := range lab.Scenarios() {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			if r := play(t, s); !r.AsPredicted() {
				t.Errorf("not as predicted:\n%s", text(t, r))
			}
		})
	}
}

// play plays s, and skips the test if its server is not installed.
func play(t *testing.T, s lab.Scenario) lab.Report {
	t.Helper()
	r := lab.Play(t.Context(), s, lab.Options{Client: client()})
	if r.Skipped != "" {
		testserver.Miss(t, strings.ToLower(s.Store), r.Skipped)
	}
	return r
}

func text(t *testing.T, r lab.Report) string {
	t.Helper()
	var b strings.Builder
	if err := r.Text(&b, func(s string) string { return s }); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestTheTimelineComparesTheClientsWithTheStore(t *testing.T) {
	s, _ := lab.Find("expired")
	got := text(t, play(t, s))
	for _, want := range []string{
		`^TIME +THINKS IT HOLDS +REDIS SAYS +WHAT HAPPENS$`,
		`^[0-9.]+s +A and B +B +B reads the balance, 100$`,
		`^predicted: two concurrent holders; an update is lost$`,
		`^observed:  A and B believed at the same time that they held the lock$`,
		`^see: +docs/reference/guarantees.md#expiry$`,
	} {
		if !regexp.MustCompile("(?m)" + want).MatchString(got) {
			t.Errorf("got\n%s\nwant a line that matches %s", got, want)
		}
	}
}

func TestWithoutServersTheEmbeddedStoreIsUsed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	crashed, _ := lab.Find("crashed")
	if r := play(t, crashed); !r.AsPredicted() || !strings.HasPrefix(r.Servers[0], "file: ") {
		t.Errorf("got %q, want it as predicted on a directory:\n%s", r.Servers, text(t, r))
	}
	expired, _ := lab.Find("expired")
	r := lab.Play(t.Context(), expired, lab.Options{})
	if want := "needs redis-server or valkey-server, which is not installed"; r.Skipped != want || r.AsPredicted() {
		t.Errorf("a scenario for Redis: got skipped for %q, as predicted %v; want %q, and that it does not pass", r.Skipped, r.AsPredicted(), want)
	}
}

func TestNothingIsLeftOfAScenario(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	s, _ := lab.Find("crashed")
	ctx, stop := context.WithCancel(t.Context())
	var addr string
	r := lab.Play(ctx, s, lab.Options{Client: client(), Over: func(r lab.Report) {
		if r.Skipped == "" && len(r.Servers) > 0 {
			addr = r.Servers[0][strings.LastIndex(r.Servers[0], " ")+1:]
			if !answers(addr) {
				t.Errorf("%s does not answer at the end of the scenario", addr)
			}
		}
		stop() // as Ctrl-C does
	}})
	if strings.HasPrefix(r.Servers[0], "file: ") {
		testserver.Miss(t, "redis", r.Servers[0])
	}
	if answers(addr) {
		t.Errorf("%s still answers after the scenario", addr)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("got %v, %v in the directory for temporary files, want nothing", left, err)
	}
}

func answers(addr string) bool {
	c, err := net.Dial("tcp", addr)
	return err == nil && c.Close() == nil
}

// A compiler starts subprocesses, which keep its output open, and create their own temporary files.
func TestNothingIsLeftOfACompilerThatIsStopped(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the lab has no compiler to start here")
	}
	dir, tools := t.TempDir(), t.TempDir()
	running := filepath.Join(tools, "running")
	compiler := "#!/bin/sh\n: > \"$TMPDIR/half.s\"\nsleep 60 &\n: > " + running + "\nwait\n"
	if err := os.WriteFile(filepath.Join(tools, "cc"), []byte(compiler), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", tools+":"+os.Getenv("PATH"))
	t.Setenv("TMPDIR", dir)
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		for ctx.Err() == nil {
			if _, err := os.Stat(running); err == nil {
				stop()
			}
			time.Sleep(time.Millisecond)
		}
	}()
	s, _ := lab.Find("redlock-clock-pawl")
	began := time.Now()
	r := lab.Play(ctx, s, lab.Options{})
	if ctx.Err() == nil {
		t.Fatalf("got %+v, want a compiler to stop", r)
	}
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("it took %v, want that nobody waits for what the compiler has started", took)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("got %v, %v in the directory for temporary files, want nothing", left, err)
	}
}

// The lab builds a library that shifts a server's clock, and the server loads it from the temporary
// directory. If that is impossible, the scenario must be skipped instead of failing.
func TestAClockThatCannotBeSetIsNoFailure(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the lab sets no clocks here")
	}
	clock, _ := lab.Find("redlock-clock-pawl")
	odd := filepath.Join(t.TempDir(), "with a space: and more")
	if err := os.Mkdir(odd, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", odd)
	if r := play(t, clock); !r.AsPredicted() {
		t.Errorf("in %q: got\n%s", odd, text(t, r))
	}

	tools := t.TempDir() // for a fake compiler that produces no loadable library
	if err := os.WriteFile(filepath.Join(tools, "cc"), []byte("#!/bin/sh\nexit 0\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", tools+":"+os.Getenv("PATH"))
	if r := lab.Play(t.Context(), clock, lab.Options{}); !strings.Contains(r.Skipped, "does not load") {
		t.Errorf("with a library that is not loaded: got\n%s\nwant it skipped", text(t, r))
	}
	byHand, _ := lab.Find("redlock-clock")
	if r := play(t, byHand); !r.AsPredicted() {
		t.Errorf("with a library that is not loaded: got\n%s", text(t, r))
	}
}

func TestAScenarioThatEndsEarlyIsNotSaidToGoWell(t *testing.T) {
	r := lab.Report{Failure: "the server has ended"}
	if got := text(t, r); strings.Contains(got, "observed:  nothing goes wrong") || !strings.Contains(got, "DID NOT FINISH: the server has ended") {
		t.Errorf("got\n%s\nwant that nothing is said to be observed", got)
	}
}

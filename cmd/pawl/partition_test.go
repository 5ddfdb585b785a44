package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// If a holder is cut off from the store, its command and all descendants must be dead before the next
// holder's command starts. Both commands write to one log, in which their lines must not interleave.
func TestPartitionedHoldersCommandIsDeadBeforeAnothersBegins(t *testing.T) {
	t.Parallel()
	redis, url := startRedis(t)
	proxy := testserver.StartProxy(t, redis.Addr)
	log := filepath.Join(t.TempDir(), "log")
	const write = `trap "" TERM HUP INT; echo "$1 $$" >>"$2"; while :; do echo "$1 $$" >>"$2"; sleep 0.1; done`
	// The holder's commands ignore TERM, so they get KILL just before the lease expires. The command of
	// polite exits immediately on TERM. The TTLs are above 10s, where the safety margins reach their
	// maximum.
	tree := filepath.Join(t.TempDir(), "tree")
	polite := startPawl(t, "redis://"+proxy.Addr, "run", "--ttl", "16", "-k", "6", "j", "-c", `echo running >&2; exec sleep 600`)
	holder := startPawl(t, "redis://"+proxy.Addr, "run", "--ttl", "12", "k", "--", "sh", "-c",
		`tree "$3" & setsid sh -c '`+write+`' sh "$1" "$2" & (setsid sh -c '`+write+`' sh "$1" "$2" &); `+write, "sh", "first", log, tree)
	pids := awaitTree(t, tree)
	polltest.Until(t, "the polite command", func() bool { return strings.Contains(polite.stderr.String(), "running") })
	polltest.Until(t, "three who write", func() bool { return len(writers(t, log, "first")) == 3 })
	waiter := startPawl(t, url, "run", "k", "--", "sh", "-c", `for i in 1 2 3 4 5 6 7 8 9; do echo "second $$" >>"$1"; sleep 0.1; done`, "sh", log)
	awaitWaiter(t, url, "k")
	// A stalled pawl can't kill anything, so this test keeps the claim alive in the store until pawl
	// has acted. TestWhenACommandIsKilled shows in virtual time that it acts in time.
	claim := redis.Do("GET", "lock:k")
	keep := func(milliseconds int) {
		redis.Do("EVAL", `return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 0`, 1, "lock:k", claim, milliseconds)
	}
	proxy.Blackhole()
	polltest.Until(t, "the word that all is stopped", func() bool {
		keep(12000)
		return regexp.MustCompile(`it (was stopped|may have run)`).MatchString(holder.stderr.String())
	})
	keep(1)
	if slices.ContainsFunc(pids, proctest.Alive) {
		t.Errorf("one of the processes %s is alive at the end of the lease", pids)
	}
	if ws := waiter.wait(); ws.ExitStatus() != 0 {
		t.Errorf("got exit status %d of the waiter, want 0", ws.ExitStatus())
	}
	if ws := holder.wait(); ws.ExitStatus() != exitLost {
		t.Errorf("got exit status %d of the holder, want %d", ws.ExitStatus(), exitLost)
	}
	polite.wait()
	for want, run := range map[string]*pawlRun{`could not renew "k"`: holder, `LOCK LOST "k"`: holder, "it was stopped before the lease expired": polite} {
		if !strings.Contains(run.stderr.String(), want) {
			t.Errorf("got %q on standard error, want %q in it", run.stderr, want)
		}
	}
	var runs []string // the writers' names, in the order of their runs of lines
	for line := range strings.Lines(read(t, log)) {
		if name, _, _ := strings.Cut(line, " "); len(runs) == 0 || runs[len(runs)-1] != name {
			runs = append(runs, name)
		}
	}
	if want := []string{"first", "second"}; !slices.Equal(runs, want) {
		t.Errorf("got %q in the log, want %q", runs, want)
	}
	for _, pid := range writers(t, log, "first") {
		if proctest.Alive(pid) {
			t.Errorf("process %s is alive", pid)
		}
	}
}

// writers returns the PIDs of the processes that have written to log under name.
func writers(t *testing.T, log, name string) []string {
	t.Helper()
	var pids []string
	for line := range strings.Lines(read(t, log)) {
		if pid, ok := strings.CutPrefix(strings.TrimSpace(line), name+" "); ok && !slices.Contains(pids, pid) {
			pids = append(pids, pid)
			t.Cleanup(func() {
				if n, err := strconv.Atoi(pid); err == nil && proctest.Alive(pid) {
					_ = syscall.Kill(n, syscall.SIGKILL)
				}
			})
		}
	}
	return pids
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return string(b)
}

// If the store does not confirm the release, pawl reports that, with the time until the lock expires,
// and still exits with the command's code.
func TestReleaseThatFailsKeepsTheExitCode(t *testing.T) {
	t.Parallel()
	redis, _ := startRedis(t)
	proxy := testserver.StartProxy(t, redis.Addr)
	dir := t.TempDir()
	run := startPawl(t, "redis://"+proxy.Addr, "run", "k", "--", "sh", "-c", `touch "$1/ready"; while ! test -e "$1/go"; do sleep 0.1; done; exit 3`, "sh", dir)
	polltest.Until(t, "the command", func() bool { _, err := os.Stat(filepath.Join(dir, "ready")); return err == nil })
	proxy.Blackhole()
	if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if ws := run.wait(); ws.ExitStatus() != 3 {
		t.Errorf("got exit status %d, want the command's 3", ws.ExitStatus())
	}
	if want := "; it expires in "; !strings.Contains(run.stderr.String(), "could not release \"k\": ") || !strings.Contains(run.stderr.String(), want) {
		t.Errorf("got %q on standard error, want %q in it", run.stderr, want)
	}
}

// --wait bounds the whole wait, even if the server never responds.
func TestWaitBoundsTheWholeWaiting(t *testing.T) {
	t.Parallel()
	redis, url := startRedis(t)
	proxy := testserver.StartProxy(t, redis.Addr)
	proxy.Blackhole()
	began := time.Now()
	if code, _ := ask(t, "redis://"+proxy.Addr, "run", "--wait", "1", "k", "--", "true"); code != exitUnreachable {
		t.Errorf("got exit code %d, want %d", code, exitUnreachable)
	}
	if took := time.Since(began); took < time.Second {
		t.Errorf("it gave up after %v, want --wait 1", took)
	}
	// The wait must not end too early either.
	if code, _ := ask(t, url, "acquire", "k", "--ttl", "1h"); code != 0 {
		t.Fatalf("got exit code %d of acquire, want 0", code)
	}
	began = time.Now()
	if code, _ := ask(t, url, "run", "--wait", "4", "k", "--", "true"); code != exitBusy {
		t.Errorf("got exit code %d, want %d", code, exitBusy)
	}
	if took := time.Since(began); took < 4*time.Second {
		t.Errorf("it gave up after %v, want --wait 4", took)
	}
}

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func (s *lockedScript) awaitRenewerExit() {
	s.t.Helper()
	polltest.Until(s.t, "the renewer exits", func() bool { return !proctest.Alive(strconv.Itoa(s.renewer)) })
}

func TestAForcedReleaseStopsTheScriptAndItsStep(t *testing.T) {
	t.Parallel()
	for name, firstLine := range map[string]string{"plain": "", "under timeout": `pawl() { timeout 1h pawl "$@"; }`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startLockedScript(t, "exec bash script", firstLine, "12s", `bash -c 'echo $$ >step; . ./build'`) // the step survives TERM
			step := awaitPID(t, s.dir, "step")
			forceHolder(t, s.url)
			s.awaitRenewerExit()
			if proctest.Alive(step) {
				t.Fatal("got a live step")
			}
			if ws := s.wait(); !ws.Signaled() || !strings.Contains(s.stderr.String(), `LOCK LOST "k"`) {
				t.Errorf("got wait status %#x and %q, want a stopped script, and a message", ws, s.stderr)
			}
		})
	}
}

func TestTheLossIsReportedToAFileOrSocket(t *testing.T) {
	t.Parallel()
	// The script writes more than pawl, so it would overwrite a line that pawl has only appended.
	// It also redirects its standard error for a while.
	const script = `cd "$1"; trap 'printf "%0500d\n" 0 >&2; exit' TERM; pawl acquire -q k --ttl 12 --for-pid $$ || exit
		{ sleep 1.5; } 2>/dev/null; touch ready; sleep 600 & wait`
	for name, open := range map[string]func(*testing.T) (write, read *os.File){
		"file": func(t *testing.T) (write, read *os.File) {
			write, err := os.Create(filepath.Join(t.TempDir(), "log"))
			if err == nil {
				read, err = os.Open(write.Name())
			}
			if err != nil {
				t.Fatal(err)
			}
			return write, read
		},
		"socket": socketPair,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, url := t.TempDir(), fileURL(t)
			write, read := open(t)
			defer read.Close()
			cmd := exec.Command("bash", "-c", "exec 2>&3 3>&-; "+script, "bash", dir)
			cmd.ExtraFiles = []*os.File{write}
			run := startCommand(t, url, cmd)
			write.Close()
			awaitFile(t, dir, "ready")
			forceHolder(t, url)
			run.wait()
			if said, err := io.ReadAll(read); err != nil || !strings.Contains(string(said), `LOCK LOST "k"`) {
				t.Errorf("got %q and %v, want the loss", said, err)
			}
		})
	}
}

func socketPair(t *testing.T) (write, read *os.File) {
	t.Helper()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	return os.NewFile(uintptr(ends[0]), "write"), os.NewFile(uintptr(ends[1]), "read")
}

func TestAScriptThatDetachesFromASocketDoesNotHoldUpItsReader(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write, read := socketPair(t)
	defer read.Close()
	const script = `exec 2>&3 3>&-; cd "$1"; pawl acquire -q k --for-pid $$ || exit
		exec 2>log; touch ready; until [ -e stop ]; do sleep 0.1; done`
	cmd := exec.Command("bash", "-c", script, "bash", dir)
	cmd.ExtraFiles = []*os.File{write}
	run := startCommand(t, fileURL(t), cmd)
	write.Close()
	awaitFile(t, dir, "ready")

	var ended atomic.Bool
	go func() {
		_, _ = io.ReadAll(read)
		ended.Store(true)
	}()
	polltest.Until(t, "the end of the socket, while the script runs", ended.Load)

	if err := os.WriteFile(filepath.Join(dir, "stop"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if ws := run.wait(); ws != 0 {
		t.Errorf("got wait status %#x, want a script that has run to its end", ws)
	}
}

func TestTheStepsOfPID1AreKilledForAsLongAsItRuns(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("takes 15 s")
	}
	if !hasNamespaces() {
		t.Skip("needs PID namespaces")
	}
	// Each step would run for ever, so the count rises only while they are killed.
	const steps = `while :; do echo yes >working; echo step >>steps; sleep 600; done`
	s := startLockedScript(t, "exec unshare --fork --pid --mount-proc --kill-child setsid bash script", "", "12s", steps)
	count := func() int { return len(proctest.Words(t, filepath.Join(s.dir, "steps"))) }
	forceHolder(t, s.url)
	polltest.Until(t, "the end of the first step", func() bool { return count() > 1 })
	time.Sleep(9 * time.Second) // pawl gives up on other scripts after 8 s
	before := count()
	polltest.Until(t, "the end of further steps", func() bool { return count() > before+2 })
}

func TestALockThatRedisHasLostStopsTheScript(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	dir := t.TempDir()
	run := startBash(t, "redis://"+server.Addr, `pawl acquire k --for-pid $$ && touch "$1/ready" && sleep 600; true`, dir)
	awaitFile(t, dir, "ready")
	server.Kill()
	server.Start()
	if ws := run.wait(); !ws.Signaled() || !strings.Contains(run.stderr.String(), "the store has lost it") {
		t.Errorf("got wait status %#x and %q, want a stopped script, and the reason", ws, run.stderr)
	}
}

func TestALeaseThatRunsOutStopsTheScript(t *testing.T) {
	t.Parallel()
	server, url := startRedis(t)
	dir := t.TempDir()
	run := startBash(t, url, `pawl acquire k --ttl 12 --for-pid $$ && touch "$1/ready" && sleep 600; true`, dir)
	awaitFile(t, dir, "ready")
	server.Do("ACL", "SETUSER", "default", "-@scripting")
	if ws := run.wait(); !ws.Signaled() || !strings.Contains(run.stderr.String(), "not renewed in time") {
		t.Errorf("got wait status %#x, want a stopped script, and the reason", ws)
	}
}

func TestTheRenewerStopsNoOtherScript(t *testing.T) {
	t.Parallel()
	release := func(s *lockedScript) {
		ask(s.t, s.url, "release", "k", "--handle-file", filepath.Join(s.dir, "handle"))
	}
	force := func(s *lockedScript) { forceHolder(s.t, s.url) }
	for _, c := range []struct {
		name, launch, firstLine string
		end                     func(*lockedScript)
	}{
		{"its own release", "exec bash script", "", release},
		{"--on-lost ignore", "exec bash script", "export PAWL_ON_LOST=ignore", force},
		{"another process group", "exec bash script", `pawl() { setsid --wait pawl "$@"; }`, force},
		{"a shell with -i", "exec bash --norc -i script", "", force},
		{"a shell that ignores Ctrl-Z", "exec bash script", "trap '' TSTP", force},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := startLockedScript(t, c.launch, c.firstLine, "12s", "bash build")
			c.end(s)
			s.awaitRenewerExit()
			if !proctest.Alive(strconv.Itoa(s.pid)) {
				t.Error("got a stopped script")
			}
		})
	}
}

func TestAKilledScriptKeepsItsLockUntilItsStepExits(t *testing.T) {
	t.Parallel()
	dir, url := t.TempDir(), fileURL(t)
	script := fmt.Sprintf(`cd "$1"; pawl acquire k --for-pid $$ || exit
		setsid %[1]s daemon & %[1]s sleep & sh -c 'sleep 4; touch ready; until [ -e done ]; do sleep .1; done'; true`, endlessStep)
	run := startCommand(t, url, exec.Command("sh", "-c", "exec >/dev/null 2>&1; "+script, "sh", dir))
	daemon, sleep := awaitPID(t, dir, "daemon"), awaitPID(t, dir, "sleep")
	t.Cleanup(func() { _ = exec.Command("sh", "-c", `kill "$@"`, "sh", daemon, sleep).Run() })
	awaitFile(t, dir, "ready")
	_ = run.cmd.Process.Kill()

	time.Sleep(time.Second)
	if !isHeld(t, url, "k") {
		t.Error("got a free lock while the step works")
	}
	touch(t, dir, "done")
	polltest.Until(t, "the release, in spite of the daemon and the sleep", func() bool { return !isHeld(t, url, "k") })
}

func TestTheManualsScriptRunsItselfUnderTheLock(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	script := fenced(t, "commands.md", "sh")[0] + `pawl show -q deploy && echo "$PAWL_LOCK $1" >>"${0%/*}/log"`
	// A shell writes the file. A descriptor of this process could reach another test's child, and make it busy.
	run := startCommand(t, fileURL(t), exec.Command("sh", "-c", `printf %s "$1" >"$2" && chmod +x "$2" && exec "$2" "a b"`, "sh", script, filepath.Join(dir, "deploy.sh")))
	if ws := run.wait(); ws != 0 || read(t, filepath.Join(dir, "log")) != "deploy a b\n" {
		t.Errorf("got wait status %#x and %q, want one run under the lock, with its argument", ws, run.stderr)
	}
}

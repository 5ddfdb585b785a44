package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

func (s *lockedScript) awaitRenewerExit() {
	s.t.Helper()
	polltest.Until(s.t, "the renewer exits", func() bool { return !alive(strconv.Itoa(s.renewer)) })
}

func TestAForcedReleaseStopsTheScriptAndItsStep(t *testing.T) {
	t.Parallel()
	s := startLockedScript(t, "exec bash script", "", "12s", `bash -c 'echo $$ >step; . ./build'`) // the step survives TERM
	step := awaitPID(t, s.dir, "step")
	forceHolder(t, s.url)
	s.awaitRenewerExit()
	if ws := s.wait(); !ws.Signaled() || alive(step) || !strings.Contains(s.stderr.String(), `LOCK LOST "k"`) {
		t.Errorf("got wait status %#x and a live step: %t, want both stopped, and a message", ws, alive(step))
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
		{"another process group", "exec bash script", `pawl() { timeout 1h pawl "$@"; }`, force},
		{"a shell with -i", "exec bash --norc -i script", "", force},
		{"a shell that ignores Ctrl-Z", "exec bash script", "trap '' TSTP", force},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := startLockedScript(t, c.launch, c.firstLine, "12s", "bash build")
			c.end(s)
			s.awaitRenewerExit()
			if !alive(strconv.Itoa(s.pid)) {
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

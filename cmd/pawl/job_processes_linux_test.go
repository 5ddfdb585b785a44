package main

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// startBash runs a script whose last command is pawl, with dir as $1.
func startBash(t *testing.T, url, script, dir string) *pawlRun {
	t.Helper()
	return startCommand(t, url, exec.Command("bash", "-c", script, "bash", dir))
}

func TestALoggerReceivesTheCleanUpAfterALoss(t *testing.T) {
	t.Parallel()
	url, dir := fileURL(t), t.TempDir()
	run := startBash(t, url, `exec pawl run --ttl 12 --kill-after 5 k -- sh -c \
		'trap "sleep 0.2; echo cleaned; exit" TERM; sleep 600 & touch "$1/ready"; wait' sh "$1" > >(cat >"$1/log")`, dir)
	awaitFile(t, dir, "ready")
	forceHolder(t, url)

	if ws := run.wait(); ws.ExitStatus() != exitLost {
		t.Errorf("got wait status %#x, want exit status %d", ws, exitLost)
	}
	awaitLogged(t, filepath.Join(dir, "log"), "cleaned")
}

func TestALoggerIsNoLeftover(t *testing.T) {
	t.Parallel()
	for _, leftovers := range []string{"warn", "wait", "kill"} {
		t.Run(leftovers, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			run := startBash(t, fileURL(t), `exec pawl run --leftovers `+leftovers+` k -- true > >(cat; touch "$1/survived")`, dir)
			if ws := run.wait(); ws != 0 || run.stderr.String() != "" {
				t.Errorf("got wait status %#x and the messages %q, want 0 and none", ws, run.stderr)
			}
			awaitFile(t, dir, "survived")
		})
	}
}

func TestAJobThatProcDoesNotListIsStopped(t *testing.T) {
	t.Parallel()
	if !hasNamespaces() {
		t.Skip("needs PID and mount namespaces")
	}
	const uid = 64322
	const (
		hidepid = `mount -t proc -o hidepid=2 proc /proc && exec setpriv --reuid 64322 --regid 64322 --clear-groups "$@"`
		missing = `mount -t tmpfs none /proc && exec "$@"`
		foreign = `exec unshare --fork --pid --kill-child "$@"`

		// With these flags, only TERM can stop the job.
		ownGroup  = "--stop-timeout forever --pgroup new k -- "
		sameGroup = "--stop-timeout forever --pgroup same k -- "
	)
	for _, test := range []struct{ name, sandbox, args string }{
		{"hidden command", hidepid, ownGroup + "./hidden 600"},
		{"hidden command in pawl's group", hidepid, sameGroup + "./hidden 600"},
		{"hidden command beside a listed daemon", hidepid, ownGroup + `sh -c '(setsid sleep 600 &); exec ./hidden 600'`},
		{"hidden command with a listed child", hidepid, sameGroup + `sh -c 'sleep 600 & exec ./hidden 600'`},
		{"hidden worker", hidepid, ownGroup + `sh -c './hidden 600; exit'`},
		{"hidden worker in pawl's group, with a logger", hidepid, sameGroup + `sh -c './hidden 600; exit' > >(cat)`},
		{"no /proc", missing, ownGroup + `sh -c 'sleep 600; exit'`},
		{"no /proc, with an earlier child", "tail -f /dev/null & " + missing, ownGroup + "sleep 600"},
		{"/proc of another namespace", foreign, ownGroup + `sh -c 'sleep 600; exit'`},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			dir := homeOf(t, uid)
			// hidepid hides a program that its user can't read, like one with file capabilities.
			if out, err := exec.Command("install", "-m", "711", "/bin/sleep", dir+"/hidden").CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			cmd := exec.Command("unshare", "--mount", "sh", "-c", test.sandbox, "sh", "bash", "-c", "exec ./pawl run --max-runtime 1 "+test.args)
			cmd.Dir = dir
			_, url := startRedis(t) // the file store needs /proc
			run := startCommand(t, url, cmd)
			t.Cleanup(func() { killSession(t, cmd.Process.Pid) })

			if ws := run.wait(); ws.ExitStatus() != exitMaxRuntime {
				t.Errorf("got wait status %#x, want exit status %d", ws, exitMaxRuntime)
			}
			for pid, name := range processesOfSession(t, cmd.Process.Pid) {
				if slices.Contains([]string{"hidden", "sleep"}, name) {
					t.Errorf("process %d, %s, has outlived the lock", pid, name)
				}
			}
		})
	}
}

func TestAWorkerThatPawlCannotNameIsReportedAndKeepsTheLock(t *testing.T) {
	t.Parallel()
	if !hasNamespaces() {
		t.Skip("needs PID and mount namespaces")
	}
	url, dir := fileURL(t), t.TempDir()
	run := startCommand(t, url, exec.Command("unshare", "--fork", "--pid", "--kill-child", "pawl", "run", "--pgroup", "same", "--leftovers", "kill",
		"--stop-timeout", "1", "k", "--", "sh", "-c", `until test -e "$1/done"; do sleep 0.1; done &`, "sh", dir))
	polltest.Until(t, "the report", func() bool { return strings.Contains(run.stderr.String(), "could not be stopped: not listed in /proc") })
	if !isHeld(t, url, "k") {
		t.Error("got a free lock while the worker runs")
	}

	touch(t, dir, "done")
	if ws := run.wait(); ws != 0 {
		t.Errorf("got wait status %#x, want 0", ws)
	}
}

func killSession(t *testing.T, session int) {
	for pid := range processesOfSession(t, session) {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}

func TestACommandWhoseMainThreadHasExitedIsStopped(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "python", "python3")
	const script = `import ctypes, os, sys, threading, time
def work():
    while ") Z " not in open("/proc/self/stat").read():
        time.sleep(0.01)
    open(sys.argv[1], "w").close()
    time.sleep(600)
    os._exit(0)
threading.Thread(target=work).start()
ctypes.CDLL(None).pthread_exit(None)`
	url, dir := fileURL(t), t.TempDir()
	run := startPawl(t, url, append(append([]string{"run", "--pgroup", "same"}, often...), "k", "--", "sh", "-c", `python3 -c "$0" "$1"; exit`, script, filepath.Join(dir, "ready"))...)
	t.Cleanup(func() { killSession(t, run.cmd.Process.Pid) })
	awaitFile(t, dir, "ready")
	forceHolder(t, url)

	if ws := run.wait(); ws.ExitStatus() != exitLost {
		t.Errorf("got wait status %#x, want exit status %d", ws, exitLost)
	}
	if left := processesOfSession(t, run.cmd.Process.Pid); len(left) > 0 {
		t.Errorf("got the processes %v after the end, want none", left)
	}
}

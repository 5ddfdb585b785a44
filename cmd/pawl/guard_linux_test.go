package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// endlessStep writes its PID to the file $0.
const endlessStep = `sh -c 'echo $$ >"$0"; exec sleep 600'`

func awaitPID(t *testing.T, dir, name string) string {
	t.Helper()
	polltest.Until(t, name, func() bool { return len(proctest.Words(t, filepath.Join(dir, name))) == 1 })
	return proctest.Words(t, filepath.Join(dir, name))[0]
}

// awaitStarted waits for the event "started" in the file "status". Until then pawl may not have told its
// guard the command's group, although the command already runs.
func awaitStarted(t *testing.T, dir string) {
	t.Helper()
	polltest.Until(t, "the event started", func() bool {
		return strings.Contains(strings.Join(proctest.Words(t, filepath.Join(dir, "status")), ""), `"started"`)
	})
}

func TestSIGKILLToPawlKillsTheWholeJob(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, group, wrapper string
		toGroup              bool
	}{
		{"own group", "new", "", false},
		{"own group, without the environment", "new", "env -i", false},
		{"signal to pawl's group", "new", "", true},
		{"another group", "new", "timeout 600", false},
		{"pawl's group", "same", "", false},
		{"nested run", "new", "pawl run inner -- timeout 600", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			// The neighbour shares pawl's session, and belongs to another run.
			script := `cd "$1"; (PAWL_HOLDER=other timeout 600 ` + endlessStep + ` neighbour &) >/dev/null 2>&1
				exec pawl run --pgroup ` + test.group + ` --status-file status k -c "$JOB" >/dev/null 2>&1`
			job := "setsid " + endlessStep + " daemon & " + test.wrapper + " " + endlessStep + " step; true"
			run := startCommand(t, fileURL(t), exec.Command("env", "JOB="+job, "sh", "-c", script, "sh", dir))
			step, daemon, neighbour := awaitPID(t, dir, "step"), awaitPID(t, dir, "daemon"), awaitPID(t, dir, "neighbour")
			t.Cleanup(func() { _ = exec.Command("sh", "-c", `kill "$@"`, "sh", daemon, neighbour).Run() })
			awaitStarted(t, dir)

			target := run.cmd.Process.Pid
			if test.toGroup {
				target = -target
			}
			_ = syscall.Kill(target, syscall.SIGKILL)
			polltest.Until(t, "the end of the step", func() bool { return !proctest.Alive(step) })
			if !proctest.Alive(daemon) || !proctest.Alive(neighbour) {
				t.Errorf("got a live daemon: %t, and a live neighbour: %t, want both", proctest.Alive(daemon), proctest.Alive(neighbour))
			}
		})
	}
}

func TestAKilledStepsGuardSparesTheOtherSteps(t *testing.T) {
	t.Parallel()
	const script = `cd "$1"; exec >/dev/null 2>&1; pawl acquire k --ttl 1h --handle-file h
		step() { pawl run k --handle-file h --pgroup same -c "$1"; }
		step 'sleep 600 & echo $! >server'
		step 'sleep 600 & echo $! >killed; kill -KILL $PPID; wait'
		step 'sleep 1'`
	dir := t.TempDir()
	if ws := startBash(t, fileURL(t), script, dir).wait(); ws != 0 {
		t.Errorf("got wait status %#x of the next step, want 0", ws)
	}
	server, killed := awaitPID(t, dir, "server"), awaitPID(t, dir, "killed")
	polltest.Until(t, "the end of the killed step", func() bool { return !proctest.Alive(killed) })
	if !proctest.Alive(server) {
		t.Error("got no server of the earlier step")
	}
	_ = exec.Command("sh", "-c", `kill "$0"`, server).Run()
}

func TestTheGuardNeedsNoShell(t *testing.T) {
	t.Parallel()
	if !hasNamespaces() {
		t.Skip("needs mount namespaces")
	}
	dir := t.TempDir()
	const script = `cd "$1"; cp /bin/sh shell; mount --bind /dev/null /bin/sh
		exec pawl run --status-file status k -- ./shell -c 'env -i sleep 600 & echo $! >step; wait' >/dev/null 2>&1`
	run := startCommand(t, fileURL(t), exec.Command("unshare", "--mount", "sh", "-c", script, "sh", dir))
	step := awaitPID(t, dir, "step")
	awaitStarted(t, dir)
	_ = run.cmd.Process.Kill()
	polltest.Until(t, "the end of the step", func() bool { return !proctest.Alive(step) })
}

// A container's main program may never reap an orphan.
func TestTheGuardIsReaped(t *testing.T) {
	t.Parallel()
	if !hasNamespaces() {
		t.Skip("needs PID namespaces")
	}
	testserver.Require(t, "python", "python3")
	const init = `import os, subprocess, sys
for job in ["true", "sleep 600 &"]:
    subprocess.run(["pawl", "run", "k", "-c", job], check=True)
names = [open(f"/proc/{pid}/comm").read() for pid in os.listdir("/proc") if pid.isdigit() and pid != "1"]
sys.exit(0 if names == ["sleep\n"] else str(names))`
	run := startCommand(t, fileURL(t), exec.Command("unshare", "--fork", "--pid", "--mount-proc", "--kill-child", "python3", "-c", init))
	if ws := run.wait(); ws != 0 {
		t.Errorf("got wait status %#x, want no process but the job's sleep", ws)
	}
}

func TestAWorkerThatKeepsReplacingItselfIsKilled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir() // its removal ends the worker
	worker := filepath.Join(dir, "worker")
	if err := os.WriteFile(worker, []byte(`trap '' TERM; : >"$0.began"; sh "$0" &`), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(worker) })
	run := startPawl(t, fileURL(t), "run", "--pgroup", "same", "--stop-timeout", "100ms", "k", "-c", `sh "$1"; exec sleep 600`, worker)
	awaitFile(t, dir, "worker.began")
	_ = run.cmd.Process.Signal(syscall.SIGTERM)
	run.wait()
	if said := run.stderr.String(); strings.Contains(said, "could not be stopped") {
		t.Errorf("got %q, want the worker killed", said)
	}
}

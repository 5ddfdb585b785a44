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
)

// state returns a process's state letter from /proc, such as T for stopped.
func state(pid string) string {
	b, _ := os.ReadFile("/proc/" + pid + "/stat")
	_, rest, _ := strings.Cut(string(b), ") ")
	return rest[:min(1, len(rest))]
}

// ticker is a command that writes its PID to $1/pid, and keeps appending to $1/ticks. It has a child
// in a separate session that does the same with $1/pid2 and $1/apart.
const ticker = `sh -c 'echo $$ >"$1/pid"
	setsid sh -c '\''echo $$ >"$1/pid2"; while :; do echo x >>"$1/apart"; sleep 0.1; done'\'' sh "$1" &
	while :; do echo x >>"$1/ticks"; sleep 0.1; done' sh `

// Ctrl-Z stops all processes under the lock. They resume with the job, which still holds the lock.
func TestSuspendedJobGoesOnWithItsLock(t *testing.T) {
	t.Parallel()
	for _, group := range []string{"same", "new"} {
		dir := t.TempDir()
		c := startTerminal(t, "bash", "--norc", "-i")
		c.see("prompt>")
		c.enter("pawl run --pgroup " + group + " k -- " + ticker + dir + "\n")
		polltest.Until(t, "the command", func() bool {
			return len(proctest.Words(t, filepath.Join(dir, "apart"))) > 0 && len(proctest.Words(t, filepath.Join(dir, "ticks"))) > 0
		})
		pid, pid2 := proctest.Words(t, filepath.Join(dir, "pid"))[0], proctest.Words(t, filepath.Join(dir, "pid2"))[0]
		c.enter("\x1a")
		c.see("pawl: suspended; the lock is yours until ")
		c.see("Stopped")
		for _, p := range []string{pid, pid2} {
			// State D means that the process waits for a child that it has just started, and that is
			// stopped. Poll, because on a busy machine a signalled process runs no more, but may not be
			// in state T yet.
			polltest.Until(t, "the stop of process "+p, func() bool { return state(p) == "T" || state(p) == "D" })
		}
		ticks, apart := len(proctest.Words(t, filepath.Join(dir, "ticks"))), len(proctest.Words(t, filepath.Join(dir, "apart")))
		c.enter("fg\n")
		polltest.Until(t, "another tick", func() bool {
			return len(proctest.Words(t, filepath.Join(dir, "ticks"))) > ticks && len(proctest.Words(t, filepath.Join(dir, "apart"))) > apart
		})
		c.enter("\x03")
		c.see("^C")
		polltest.Until(t, "the end of the command", func() bool { return !proctest.Alive(pid) && !proctest.Alive(pid2) })
		c.enter("exit\n")
		if strings.Contains(c.screen.String(), "LOCK LOST") {
			t.Errorf("--pgroup %s: the lock was lost", group)
		}
	}
}

// A job that is resumed after its lease has expired has lost the lock, and its command must not run
// again.
func TestJobSuspendedForTooLongIsKilled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := startTerminal(t, "bash", "--norc", "-i")
	c.see("prompt>")
	c.enter("pawl run --pgroup new --ttl 9 -k 0.5 k -- " + ticker + dir + "; echo \"code $?\"\n")
	polltest.Until(t, "the command", func() bool {
		return len(proctest.Words(t, filepath.Join(dir, "apart"))) > 0 && len(proctest.Words(t, filepath.Join(dir, "ticks"))) > 0
	})
	pid, pid2 := proctest.Words(t, filepath.Join(dir, "pid"))[0], proctest.Words(t, filepath.Join(dir, "pid2"))[0]
	c.enter("\x1a")
	c.see("Stopped")
	if code, _ := ask(t, c.url, "run", "--wait", "1m", "k", "--", "true"); code != 0 {
		t.Fatalf("got exit code %d of the next holder, want 0", code)
	}
	ticks, apart := len(proctest.Words(t, filepath.Join(dir, "ticks"))), len(proctest.Words(t, filepath.Join(dir, "apart")))
	c.enter("fg\n")
	c.see("LOCK LOST")
	c.see("KILL sent")
	polltest.Until(t, "the end of the command", func() bool { return !proctest.Alive(pid) && !proctest.Alive(pid2) })
	if got, got2 := len(proctest.Words(t, filepath.Join(dir, "ticks"))), len(proctest.Words(t, filepath.Join(dir, "apart"))); got != ticks || got2 != apart {
		t.Errorf("got %d and %d ticks after the lease had ended, want none", got-ticks, got2-apart)
	}
	c.enter("echo again: $?\n")
	c.see("again: 79")
}

// A command that stops itself, like a shell with suspend, returns the terminal to the outer shell, and
// continues after fg.
func TestCommandThatStopsItselfGivesTheTerminalBack(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "bash", "--norc", "-i")
	c.see("prompt>")
	c.enter("pawl run k -- bash --norc -i\n")
	polltest.Until(t, "the lock", func() bool { return isHeld(t, c.url, "k") })
	c.enter("PS1=in'ner> '\n")
	c.see("inner> ")
	c.enter("suspend\n")
	c.see("Stopped")
	c.enter("echo outer-$PAWL_LOCK.\n")
	c.see("outer-.")
	c.enter("fg\n")
	c.enter("echo inner-$PAWL_LOCK; exit 5\n")
	c.see("inner-k")
	c.enter("echo code $?\n")
	c.see("code 5")
}

// If there is no shell that could continue the job, as with ssh -t, Ctrl-Z stops neither the command
// nor pawl.
func TestCtrlZWithoutAShellIsNothing(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "pawl", "run", "k", "--", "sh", "-c", `echo ready; read a; sleep 0.5; echo "got $a"; exit 3`)
	c.see("ready")
	c.enter("\x1a")
	c.see("^Z")
	c.enter("hello\n")
	c.see("got hello")
	if ws := c.wait(); ws.ExitStatus() != 3 {
		t.Errorf("got wait status %#x, want exit status 3", ws)
	}
	if strings.Contains(c.screen.String(), "suspended") {
		t.Error("the wrapper was suspended")
	}
}

// pawl run can't react to SIGSTOP. If its lease expires in that time, it must kill the command as soon
// as it is continued.
func TestStoppedWrapperKillsItsCommandWhenItGoesOn(t *testing.T) {
	t.Parallel()
	url, name := fileURL(t), filepath.Join(t.TempDir(), "pid")
	run := startPawl(t, url, "run", "--ttl", "9", "-k", "0.5", "k", "--", "sh", "-c", `trap "" TERM; echo $$ >"$1"; while :; do sleep 0.1; done`, "sh", name)
	polltest.Until(t, "the command", func() bool { return len(proctest.Words(t, name)) == 1 })
	_ = run.cmd.Process.Signal(syscall.SIGSTOP)
	polltest.Until(t, "the end of the lease", func() bool { return !isHeld(t, url, "k") })
	_ = run.cmd.Process.Signal(syscall.SIGCONT)
	if ws := run.wait(); ws.ExitStatus() != exitLost {
		t.Errorf("got exit status %d, want %d", ws.ExitStatus(), exitLost)
	}
	if proctest.Alive(proctest.Words(t, name)[0]) {
		t.Error("the command is alive")
	}
	for _, want := range []string{"LOCK LOST \"k\"", "KILL sent"} {
		if !strings.Contains(run.stderr.String(), want) {
			t.Errorf("got %q on standard error, want %q in it", run.stderr, want)
		}
	}
}

// After pawl has killed a command, it restores the terminal's settings.
func TestTerminalIsRestoredAfterKill(t *testing.T) {
	t.Parallel()
	for _, ignored := range []string{"", "TERM"} {
		c := startTerminal(t, "bash", "-c", `stty -a >before; pawl run --max-runtime 0.3 -k 0.1 k -- bash -c 'trap "" `+ignored+`; stty raw -echo; while :; do sleep 0.05; done'
			stty -a >after; cmp before after && echo same terminal`)
		c.see("ran longer")
		c.see("same terminal")
		c.wait()
	}
}

// If a background job's command is killed, pawl must not take the terminal from the shell, which would
// exit without it.
func TestJobInTheBackgroundLeavesTheTerminalAlone(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "bash", "--norc", "-i")
	c.see("prompt>")
	c.enter("pawl run k -- sh -c 'echo $$ $PPID >pids; while :; do sleep 0.1; done'\n")
	name := filepath.Join(c.cmd.Dir, "pids")
	polltest.Until(t, "the command", func() bool { return len(proctest.Words(t, name)) == 2 })
	command, wrapper := proctest.Words(t, name)[0], proctest.Words(t, name)[1]
	c.enter("\x1a")
	c.see("Stopped")
	c.enter("bg; echo back-$((1+1))\n")
	c.see("back-2")
	polltest.Until(t, "the command in the background", func() bool { return state(command) != "T" })
	if err := exec.Command("sh", "-c", "kill -KILL "+command).Run(); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the end of the wrapper", func() bool { return !proctest.Alive(wrapper) })
	c.enter("echo still-$((40+2))\n")
	c.see("still-42")
}

// A command that leaves pawl's process group gets no signals from the terminal, so pawl forwards
// Ctrl-C to it.
func TestInterruptReachesACommandInAGroupOfItsOwn(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "pawl", "run", "k", "--", "apart")
	c.see("ready")
	c.enter("\x03")
	c.see("got interrupt")
	if ws := c.wait(); ws.ExitStatus() != 5 {
		t.Errorf("got wait status %#x, want the command's exit status 5", ws)
	}
}

// PID 1 can't kill itself with a signal, so pawl run exits with the code that a shell would report
// instead.
func TestWrapperCanBeProcessOne(t *testing.T) {
	t.Parallel()
	if !hasNamespaces() {
		t.Skip("needs unshare and the right to make PID namespaces")
	}
	for _, test := range []struct {
		script string
		want   int
	}{
		{"exit 7", 7},
		{"kill -TERM $$", 128 + int(syscall.SIGTERM)},
		{"kill -KILL $$", 128 + int(syscall.SIGKILL)},
		{`(sh -c 'exit 3' &) ; (sleep 0.05; exit 4) & sleep 0.2; for i in $(seq 300); do case $(cat /proc/[0-9]*/stat) in *") Z "*) ;; *"(sh)"*) exit 0;; esac; sleep 0.1; done; exit 1`, 0},
	} {
		if got := unshared(t, "run", "k", "--", "sh", "-c", test.script); got != test.want {
			t.Errorf("%s: got exit code %d, want %d", test.script, got, test.want)
		}
	}
}

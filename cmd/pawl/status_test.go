package main

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
)

// pawl run forwards some signals, and keeps others to itself. The command gets no signal that nobody
// sent.
func TestSignalsThatArePassedOn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	run := startPawl(t, fileURL(t), "run", "--ttl", "1h", "-k", "1m", "--forward", "WINCH,36", "k", "--", "sh", "-c",
		`for s in HUP INT QUIT ALRM USR1 USR2 CONT WINCH URG PIPE PROF 36; do trap "echo $s >>\"$1\"" $s; done; trap 'echo TERM >>"$1"; exit 9' TERM
		touch "$1.ready"; while :; do sleep 0.1; done`, "sh", log)
	polltest.Until(t, "the traps", func() bool { _, err := os.Stat(log + ".ready"); return err == nil })
	time.Sleep(500 * time.Millisecond) // long enough for any spurious signal to arrive
	if got := proctest.Words(t, log); len(got) > 0 {
		t.Errorf("got %q, want no signal", got)
	}
	want := []string{}
	for _, s := range []struct {
		number syscall.Signal
		name   string // the name that the command logs, or "" if it must not get the signal
	}{
		{syscall.SIGURG, ""},
		{syscall.SIGPIPE, ""},
		{syscall.SIGHUP, "HUP"},
		{syscall.SIGCHLD, ""},
		{syscall.SIGINT, "INT"},
		{syscall.SIGQUIT, "QUIT"},
		{syscall.SIGALRM, "ALRM"},
		{syscall.SIGUSR1, "USR1"},
		{syscall.SIGUSR2, "USR2"},
		{syscall.SIGCONT, "CONT"},
		{syscall.SIGWINCH, "WINCH"},
		{syscall.Signal(36), "36"},
		{syscall.SIGTERM, "TERM"},
	} {
		_ = run.cmd.Process.Signal(s.number)
		if s.name != "" {
			want = append(want, s.name)
			polltest.Until(t, s.name, func() bool { return len(proctest.Words(t, log)) >= len(want) })
		}
	}
	if ws := run.wait(); ws.ExitStatus() != 9 {
		t.Errorf("got wait status %#x, want the command's exit status 9", ws)
	}
	if got := proctest.Words(t, log); !slices.Equal(got, want) {
		t.Errorf("got signals %q, want %q", got, want)
	}
}

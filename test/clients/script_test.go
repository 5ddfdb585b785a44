package clients

import (
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A script is a running user program that prints its progress.
type script struct {
	t     *testing.T
	input io.Writer
	out   *testserver.Output
	ended atomic.Bool
	err   error // the result of Wait, set before ended
}

func startScript(t *testing.T, cmd *exec.Cmd) *script {
	t.Helper()
	s := &script{t: t, out: new(testserver.Output)}
	s.input, _ = cmd.StdinPipe() // if this fails, so does Start
	cmd.Stdout, cmd.Stderr = s.out, s.out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // also kills its forks
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		s.err = cmd.Wait()
		s.ended.Store(true)
	}()
	t.Cleanup(func() {
		for !s.ended.Load() { // cancelling the test's context has killed it
			time.Sleep(time.Millisecond)
		}
		if t.Failed() {
			t.Logf("output of %s:\n%s", cmd.Path, s.out)
		}
	})
	return s
}

// await waits until s has printed text.
func (s *script) await(text string) {
	s.t.Helper()
	polltest.Until(s.t, text, func() bool { return s.ended.Load() || strings.Contains(s.out.String(), text) })
	if !strings.Contains(s.out.String(), text) {
		s.t.Fatalf("the script has ended with %v, want %q", s.err, text)
	}
}

// proceed writes a line to the script's standard input.
func (s *script) proceed() { fmt.Fprintln(s.input) }

// succeeds waits until s exits, and fails the test unless it succeeded.
func (s *script) succeeds() {
	s.t.Helper()
	polltest.Until(s.t, "the end of the script", s.ended.Load)
	if s.err != nil {
		s.t.Fatal(s.err)
	}
}

//go:build unix

package testserver

import (
	"errors"
	"syscall"
	"testing"
)

// Stop suspends the server with SIGSTOP, like a long pause. The kernel still accepts connections and
// requests, but there are no responses. Stop returns when all of the server's threads have stopped.
func (p *process) Stop() { p.signal(syscall.SIGSTOP) }

// Continue resumes the server after Stop.
func (p *process) Continue() { p.signal(syscall.SIGCONT) }

func (p *process) signal(s syscall.Signal) {
	p.t.Helper()
	if p.shared {
		refuseShared(p.t, p.name)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		p.t.Fatalf("%s is not running", p.name)
	}
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatalf("signal %v to %s: %v", s, p.name, err)
	}
	if s == syscall.SIGSTOP && !p.stopped {
		AwaitStop(p.t, p.cmd.Process.Pid)
	}
	p.stopped = s == syscall.SIGSTOP
}

// AwaitStop waits until all threads of a child that got SIGSTOP have stopped. One thread receives the
// signal and then stops the others, which keep running while it waits for a CPU. The kernel reports
// the stop after the last thread, and only once.
func AwaitStop(t testing.TB, pid int) {
	t.Helper()
	var status syscall.WaitStatus
	var err error = syscall.EINTR
	for errors.Is(err, syscall.EINTR) {
		_, err = syscall.Wait4(pid, &status, syscall.WUNTRACED, nil)
	}
	if err != nil || status.Exited() || status.Signaled() {
		t.Fatalf("process %d did not stop: status %v, %v", pid, status, err)
	}
}

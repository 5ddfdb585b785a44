//go:build unix

package testserver

import (
	"errors"
	"syscall"
)

// Stop suspends the server, as a long pause of its machine would: the kernel goes on
// accepting connections and requests, and nobody answers. It returns when all threads of
// the server have stopped.
func (p *process) Stop() { p.signal(syscall.SIGSTOP) }

// Continue ends what Stop began.
func (p *process) Continue() { p.signal(syscall.SIGCONT) }

func (p *process) signal(s syscall.Signal) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		p.t.Fatalf("%s is not running", p.name)
	}
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatalf("signal %v to %s: %v", s, p.name, err)
	}
	// One thread gets the signal, and then stops the others. While it waits for a processor
	// they go on answering. The kernel reports the stop after the last thread, and only once.
	if s == syscall.SIGSTOP && !p.stopped {
		var err error = syscall.EINTR
		for errors.Is(err, syscall.EINTR) {
			_, err = syscall.Wait4(p.cmd.Process.Pid, nil, syscall.WUNTRACED, nil)
		}
		if err != nil {
			p.t.Fatalf("wait for %s to stop: %v", p.name, err)
		}
	}
	p.stopped = s == syscall.SIGSTOP
}

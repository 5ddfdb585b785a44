package testserver

import (
	"os/exec"
	"sync"
	"syscall"
	"testing"
)

// A process runs a server, which can be killed and started again.
type process struct {
	t    testing.TB
	name string // for messages
	log  *Output

	shared bool // other tests use the server too

	mu      sync.Mutex
	cmd     *exec.Cmd // guarded by mu; nil if the server is not running
	stopped bool      // Stop has paused it; guarded by mu
}

// newProcess returns a process that is killed when the test ends, before the temporary directories
// that t has created so far are removed. If the test fails, the server's output is logged.
func newProcess(t testing.TB, name string) *process {
	p := &process{t: t, name: name, log: new(Output)}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("log of %s:\n%s", name, p.log)
		}
	})
	return p
}

// run starts cmd.
func (p *process) run(cmd *exec.Cmd) {
	p.t.Helper()
	cmd.Stdout, cmd.Stderr = p.log, p.log
	endWithTest(cmd)
	if err := cmd.Start(); err != nil {
		p.t.Fatalf("start %s: %v", p.name, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cmd, p.stopped = cmd, false
}

// Kill kills the server, as in a crash, and waits until it has exited.
func (p *process) Kill() { p.end(syscall.SIGKILL) }

// Shutdown asks the server to end, as an operator would, and waits for its end.
func (p *process) Shutdown() { p.end(syscall.SIGTERM) }

func (p *process) end(s syscall.Signal) {
	if p.shared {
		refuseShared(p.t, p.name)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return
	}
	p.cmd.Process.Signal(s)
	p.cmd.Wait() // the error only says that it was killed
	p.cmd = nil
}

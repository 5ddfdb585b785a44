//go:build windows

package windows

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A dialogue is a process on its own console, which a test talks to in lines.
type dialogue struct {
	t     *testing.T
	cmd   *exec.Cmd
	input io.WriteCloser
	done  chan struct{}

	mu     sync.Mutex
	output bytes.Buffer // guarded by mu; both standard output and standard error
}

func startDialogue(t *testing.T, dir string, env []string, command ...string) *dialogue {
	t.Helper()
	const createNoWindow = 0x08000000
	ctx, kill := context.WithTimeout(context.Background(), 5*time.Minute)
	d := &dialogue{t: t, cmd: exec.CommandContext(ctx, command[0], command[1:]...), done: make(chan struct{})}
	d.cmd.Dir, d.cmd.Env = dir, append(os.Environ(), env...)
	d.cmd.Stdout, d.cmd.Stderr, d.cmd.WaitDelay = d, d, 10*time.Second
	d.cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: createNoWindow}
	var err error
	if d.input, err = d.cmd.StdinPipe(); err == nil {
		err = d.cmd.Start()
	}
	if err != nil {
		kill()
		t.Fatal(err)
	}
	go func() {
		_ = d.cmd.Wait() // wantExit checks the outcome
		close(d.done)
	}()
	t.Cleanup(func() {
		kill()
		<-d.done
		if t.Failed() {
			t.Logf("%q printed:\n%s", command, d.printed())
		}
	})
	return d
}

// Write implements io.Writer.
func (d *dialogue) Write(b []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.output.Write(b)
}

func (d *dialogue) printed() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.output.String()
}

// await returns the rest of the first line that begins with prefix.
func (d *dialogue) await(prefix string) (rest string) {
	d.t.Helper()
	polltest.Until(d.t, "a line that begins with "+prefix, func() (found bool) {
		exited := d.hasExited()
		_, rest, _ = strings.Cut("\n"+d.printed(), "\n"+prefix)
		if rest, _, found = strings.Cut(rest, "\n"); exited && !found {
			d.t.Fatalf("got %v, want a line that begins with %q", d.cmd.ProcessState, prefix)
		}
		return found
	})
	return strings.TrimSpace(rest)
}

func (d *dialogue) hasExited() bool {
	select {
	case <-d.done:
		return true
	default:
		return false
	}
}

// proceed closes the standard input.
func (d *dialogue) proceed() { _ = d.input.Close() }

// wantExit waits for the process, and returns what it has printed.
func (d *dialogue) wantExit(want uint32) string {
	d.t.Helper()
	<-d.done
	if got := uint32(d.cmd.ProcessState.ExitCode()); got != want {
		d.t.Fatalf("got exit code %d, want %d", got, want)
	}
	return d.printed()
}

// A watchedProcess is a handle of an indirect child of the test.
type watchedProcess syscall.Handle

func watchProcess(t *testing.T, pid uint32) watchedProcess {
	t.Helper()
	h, err := syscall.OpenProcess(syscall.SYNCHRONIZE|syscall.PROCESS_TERMINATE, false, pid)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.CloseHandle(h) })
	return watchedProcess(h)
}

// privateServerOf returns the only pawl.exe that parent has started.
func privateServerOf(t *testing.T, parent uint32) watchedProcess {
	t.Helper()
	var found []uint32
	polltest.Until(t, "exactly one private server", func() bool {
		snapshot, err := syscall.CreateToolhelp32Snapshot(syscall.TH32CS_SNAPPROCESS, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.CloseHandle(snapshot)
		found = nil
		entry := syscall.ProcessEntry32{Size: uint32(unsafe.Sizeof(syscall.ProcessEntry32{}))}
		for err = syscall.Process32First(snapshot, &entry); err == nil; err = syscall.Process32Next(snapshot, &entry) {
			if entry.ParentProcessID == parent && syscall.UTF16ToString(entry.ExeFile[:]) == "pawl.exe" {
				found = append(found, entry.ProcessID)
			}
		}
		return len(found) == 1
	})
	return watchProcess(t, found[0])
}

func (p watchedProcess) hasExited() bool {
	event, _ := syscall.WaitForSingleObject(syscall.Handle(p), 0)
	return event == syscall.WAIT_OBJECT_0
}

func (p watchedProcess) kill(t *testing.T) {
	t.Helper()
	if err := syscall.TerminateProcess(syscall.Handle(p), 1); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the exit of a killed process", p.hasExited)
}

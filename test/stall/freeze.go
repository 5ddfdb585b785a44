//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"syscall"
)

// The ptrace(2) requests that package syscall lacks.
const (
	ptraceSeize     = 0x4206
	ptraceInterrupt = 0x4207
)

// freeze halts the victims, calls the function during, and resumes them. It skips that call if all
// victims have exited.
//
// It halts them with ptrace, not with signals. SIGCONT would also wake a process that the test itself
// has stopped, and pawl run would forward it to its command. The kernel resumes a traced thread when
// the tracing thread exits. The victims therefore resume even if this program is killed, and a process
// that the test has stopped stays stopped.
func freeze(victims []process, during func()) error {
	return onThreadThatEnds(func() error {
		halted := 0
		for _, p := range victims {
			n, err := halt(p)
			if err != nil {
				return fmt.Errorf("freeze %s (%d): %w. This machine must allow ptrace on your own child processes", p.name, p.pid, err)
			}
			halted += n
		}
		if halted > 0 {
			during()
		}
		return nil
	})
}

// onThreadThatEnds calls f on an OS thread that exits afterwards.
func onThreadThatEnds(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // Go terminates the thread of a goroutine that returns while locked
		if syscall.Gettid() != os.Getpid() {
			done <- f()
			return
		}
		// Go never terminates the main thread. Keep it locked, so that the next goroutine gets another
		// thread.
		defer runtime.UnlockOSThread()
		done <- onThreadThatEnds(f)
	}()
	return <-done
}

// halt halts all threads of p, and returns their number. It rescans until it finds no new thread,
// because a thread that is still running can start another.
func halt(p process) (halted int, err error) {
	seen := make(map[int]bool)
	for found := true; found; {
		found = false
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.pid)) // empty if the process has exited
		if now, ok := readProcess(p.pid); !ok || now.began != p.began {
			break // the process has exited, and its PID may have been reused
		}
		for _, entry := range threads {
			tid, _ := strconv.Atoi(entry.Name())
			if seen[tid] {
				continue
			}
			seen[tid], found = true, true
			err := ptrace(ptraceSeize, tid)
			if err == nil {
				err = ptrace(ptraceInterrupt, tid)
			}
			if err == nil {
				halted++
			} else if !errors.Is(err, syscall.ESRCH) && !hasEnded(tid) && !isTraced(tid) {
				return halted, err
			}
		}
	}
	return halted, nil
}

func hasEnded(tid int) bool {
	p, ok := readProcess(tid)
	return !ok || p.state == "Z" || p.state == "X"
}

// isTraced reports whether the thread is already traced, by a debugger or by another run of this
// program.
func isTraced(tid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", tid)) // empty if the thread has exited
	return tracer.Match(status)
}

var tracer = regexp.MustCompile(`(?m)^TracerPid:\s+[1-9]`)

func ptrace(request uintptr, tid int) error {
	if _, _, errno := syscall.Syscall6(syscall.SYS_PTRACE, request, uintptr(tid), 0, 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

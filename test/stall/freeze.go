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

// Requests of ptrace(2) that package syscall lacks.
const (
	ptraceSeize     = 0x4206
	ptraceInterrupt = 0x4207
)

// freeze halts the victims, calls during, and lets them go on. It does not call during if all
// of them have ended.
//
// It halts them as a debugger does, and sends no signal. SIGCONT would also wake a process
// that the test has stopped itself, and pawl run would pass it on to its command. The kernel
// lets a traced thread go on when the tracing thread ends. So the victims thaw even if this
// program is killed, and a process that the test has stopped stays stopped.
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

// onThreadThatEnds calls f on a thread that ends afterwards.
func onThreadThatEnds(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // Go ends the thread of a goroutine that returns while locked
		if syscall.Gettid() != os.Getpid() {
			done <- f()
			return
		}
		// Go never ends the main thread. While we hold it, the next goroutine gets another.
		defer runtime.UnlockOSThread()
		done <- onThreadThatEnds(f)
	}()
	return <-done
}

// halt halts all threads of p, and returns how many those were. It looks again until it finds
// no new one, because a thread that still runs can start another.
func halt(p process) (halted int, err error) {
	seen := make(map[int]bool)
	for found := true; found; {
		found = false
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.pid)) // none, if it has ended
		if now, ok := readProcess(p.pid); !ok || now.began != p.began {
			break // it has ended, and its ID may be another's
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

// isTraced reports whether a debugger has the thread, or another run of this program.
func isTraced(tid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", tid)) // empty, if it has ended
	return tracer.Match(status)
}

var tracer = regexp.MustCompile(`(?m)^TracerPid:\s+[1-9]`)

func ptrace(request uintptr, tid int) error {
	if _, _, errno := syscall.Syscall6(syscall.SYS_PTRACE, request, uintptr(tid), 0, 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

//go:build amd64 || arm64

package proc

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

// These variables let pawl find out whether a signal came from the terminal. Ctrl-C sends SIGINT to both
// this process and the command, so pawl must not forward it. kill sends SIGINT to this process alone, so
// pawl must forward it.
//
// The kernel tells a signal handler where the signal came from, but Go's handler does not pass that on.
// pawl therefore installs its own handler, the assembly function "note". If a process has sent the signal,
// that handler records the fact in the array "sent". It then jumps to Go's handler.
//
// Two alternatives don't work. A separate process group for the command would break pipes into less,
// password prompts, and Ctrl-C in scripts. signalfd does not work with Go's threads.
//
// The variables are global because signal handlers belong to the whole process.
var (
	sent        [65]uint32 // by signal number: 1 if a process, and not the terminal, has sent the signal
	goHandler   uintptr
	noteAddress uintptr // the address of the assembly function "note"
)

// An action is the kernel's struct sigaction.
type action struct {
	handler  uintptr
	flags    uint64
	restorer uintptr
	mask     uint64
}

// noteSender installs the assembly function "note" as the handler for s. That handler records whether a
// process has sent the signal, which [typed] needs to know. Go's handler for s must already be installed.
func noteSender(s syscall.Signal) {
	var a action
	size := unsafe.Sizeof(a.mask)
	_, _, err := syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(s), 0, uintptr(unsafe.Pointer(&a)), size, 0, 0)
	if err != 0 || a.handler <= 1 || a.handler == noteAddress { // 0 is SIG_DFL, and 1 is SIG_IGN
		return
	}
	atomic.StoreUintptr(&goHandler, a.handler) // Go uses the same handler for all signals
	a.handler = noteAddress
	_, _, _ = syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&a)), 0, size, 0, 0)
}

// typed reports whether the signal s that was just received came from the terminal, and not from a
// process. Call it once per received signal: it resets the record of the sender, so a second call
// would return true.
func typed(s syscall.Signal) bool { return atomic.SwapUint32(&sent[s], 0) == 0 }

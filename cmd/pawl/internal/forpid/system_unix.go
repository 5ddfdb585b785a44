//go:build unix

package forpid

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// startDetached starts cmd in the background.
func startDetached(cmd *exec.Cmd) error {
	// Start a new session, so that neither Ctrl-C nor a terminal hangup reaches the new process.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	keepFiles()
	return cmd.Start()
}

// moveStream returns the standard stream f under another descriptor, and replaces it with /dev/null. If
// it can't, as under a very low ulimit -n, the stream stays as it is.
func moveStream(f *os.File) *os.File {
	// A script may name one of its own descriptors, as in /dev/fd/8. Those are usually below 64.
	const lowest = 100

	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return f
	}
	defer null.Close()
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, lowest)
	if err != nil {
		return f
	}
	_ = unix.Dup2(int(null.Fd()), int(f.Fd()))
	return os.NewFile(uintptr(fd), f.Name())
}

// keepFiles sets close-on-exec on all open descriptors above 2, so that no child inherits them.
// Otherwise a file that the caller has locked would stay locked for as long as the child lives.
func keepFiles() {
	dir, err := os.Open("/dev/fd")
	if err != nil {
		return // the child inherits the descriptors
	}
	defer dir.Close()

	// ReadDir also stats the entries on macOS, and stops at the Go runtime's kqueue.
	names, _ := dir.Readdirnames(0)
	for _, name := range names {
		if fd, err := strconv.Atoi(name); err == nil && fd > 2 {
			syscall.CloseOnExec(fd)
		}
	}
}

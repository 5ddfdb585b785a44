//go:build unix

package proc

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Stoppable reports whether the script is a non-interactive process in the caller's own process group.
// Any other process may merely stand for the lock's lifetime, such as an editor or a login shell.
func (s *Script) Stoppable() bool {
	found, _ := listProcessesIf(func(pid int) bool { return pid == s.pid })
	if len(found) == 0 {
		return false
	}
	group := found[0].group
	sameGroup := group == syscall.Getpgrp() || isGroupAboveTimeout(group)
	return sameGroup && !interactive(found[0])
}

// isGroupAboveTimeout reports whether this process runs under the command timeout, which creates a
// process group of its own, and whether that command was started from group.
func isGroupAboveTimeout(group int) bool {
	own := syscall.Getpgrp()
	found, _ := listProcessesIf(func(pid int) bool { return pid == own })
	if len(found) == 0 {
		return false
	}
	leader := found[0]
	if leader.Name != "timeout" && leader.Name != "gtimeout" {
		return false
	}
	above, err := syscall.Getpgid(leader.parent)
	return err == nil && above == group
}

// interactive reports whether p is an interactive shell. Such a shell runs $(COMMAND) in its own group.
func interactive(p Process) bool {
	// With job control, a shell leads its group, and ignores Ctrl-Z.
	if p.PID == p.group && p.ignores>>(syscall.SIGTSTP-1)&1 == 1 {
		return true
	}

	// Without a terminal, a shell is interactive only with the option -i.
	line := strings.Join(readStrings(p.PID, "cmdline"), " ")
	return regexp.MustCompile(`^\S*sh( -\S+)* -[a-z]*i[a-z]*( |$)`).MatchString(line)
}

// Signal sends sig to the script alone.
func (s *Script) Signal(sig syscall.Signal) {
	if s.Running() {
		_ = syscall.Kill(s.pid, sig)
	}
}

// Stop sends SIGTERM to the script and its descendants, and SIGKILL to those that remain after grace.
// The script comes first, or it could start its next step.
//
// The kernel drops SIGKILL for PID 1, so Stop kills the steps of such a script for as long as it runs.
func (s *Script) Stop(grace time.Duration) {
	for _, p := range s.processes() {
		p.signal(syscall.SIGTERM)
		p.signal(syscall.SIGCONT)
	}
	for began := time.Now(); time.Since(began) < grace+patience || s.pid == 1; time.Sleep(lastLook / 5) {
		left := s.processes()
		if len(left) == 0 {
			return
		}
		if time.Since(began) < grace {
			continue
		}
		for _, p := range left {
			p.signal(syscall.SIGKILL)
		}
	}
}

// MustShareStderr reports whether f is the script's standard error, and of a kind that another process can
// write to only through an inherited descriptor. A socket can't be opened, and in a regular file the
// script would overwrite a line that was appended.
func (s *Script) MustShareStderr(f *os.File) bool {
	own, err := f.Stat()
	if err != nil {
		return false
	}
	isSocket := own.Mode()&os.ModeSocket != 0
	if !isSocket && !own.Mode().IsRegular() {
		return false
	}
	scripts, err := os.Stat(descriptorDirectory(s.pid) + "2")
	return err == nil && os.SameFile(own, scripts)
}

// closePoll is how often CloseAfterScript looks at the script's descriptors.
const closePoll = 250 * time.Millisecond

// CloseAfterScript closes f, if it is a socket, once the script no longer has it open. A script that
// detaches with exec >log 2>&1 has a parent that waits for the end of that socket, as Node's execSync does.
func (s *Script) CloseAfterScript(f *os.File) {
	socket, err := f.Stat()
	if err != nil || socket.Mode()&os.ModeSocket == 0 {
		return
	}

	// A shell moves its standard error to another descriptor while it redirects one command, and a
	// single look can miss both.
	for misses := 0; misses < 3; {
		time.Sleep(closePoll)
		misses++
		if s.hasOpen(socket) {
			misses = 0
		}
	}
	_ = f.Close()
}

// hasOpen reports whether any descriptor of the script refers to file.
func (s *Script) hasOpen(file os.FileInfo) bool {
	refers := func(descriptor string) bool {
		info, err := os.Stat(descriptorDirectory(s.pid) + descriptor)
		return err == nil && os.SameFile(file, info)
	}
	if refers("2") {
		return true // without listing a server's many descriptors
	}
	descriptors, _ := os.ReadDir(descriptorDirectory(s.pid))
	return slices.ContainsFunc(descriptors, func(d os.DirEntry) bool { return refers(d.Name()) })
}

// tellTimeout is how long a stalled reader can delay Tell.
const tellTimeout = 50 * time.Millisecond

// Tell writes line to the script's standard error: through inherited if [Script.MustShareStderr] says so,
// and otherwise if the system lets it open that file without waiting. The caller can't keep a pipe open
// for this, because its reader would then wait for the caller.
func (s *Script) Tell(line []byte, inherited *os.File) {
	if s.MustShareStderr(inherited) {
		written := make(chan struct{})
		go func() {
			defer close(written)
			_, _ = inherited.Write(line)
		}()
		select {
		case <-written:
		case <-time.After(tellTimeout):
		}
		return
	}

	fd, err := syscall.Open(descriptorDirectory(s.pid)+"2", syscall.O_WRONLY|syscall.O_APPEND|syscall.O_NONBLOCK|syscall.O_NOCTTY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	_, _ = syscall.Write(fd, line)
	_ = syscall.Close(fd)
}

//go:build unix

package proc

import (
	"regexp"
	"strconv"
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
	return found[0].group == syscall.Getpgrp() && !interactive(found[0])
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
func (s *Script) Stop(grace time.Duration) {
	for _, p := range s.processes() {
		p.signal(syscall.SIGTERM)
		p.signal(syscall.SIGCONT)
	}
	for began := time.Now(); time.Since(began) < grace+patience; time.Sleep(lastLook / 5) {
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

// Tell writes line to the script's standard error, if the system lets it do so without waiting. The
// caller can't keep that file open, because a reader of a pipe would then wait for the caller.
func (s *Script) Tell(line []byte) {
	fd, err := syscall.Open("/proc/"+strconv.Itoa(s.pid)+"/fd/2", syscall.O_WRONLY|syscall.O_APPEND|syscall.O_NONBLOCK|syscall.O_NOCTTY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	_, _ = syscall.Write(fd, line)
	_ = syscall.Close(fd)
}

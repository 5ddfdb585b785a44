package proc

import (
	"bufio"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// sweepWord is the first argument of a pawl process that finishes the work of a [guard].
const sweepWord = "kill-unlocked-job"

// sweepCommand returns the command with which a guard kills the processes outside the command's group,
// as under timeout or at a terminal.
func sweepCommand(markVariable string) []string {
	self, err := os.Executable()
	if err != nil {
		return nil // without /proc, it would find no process either
	}
	return []string{self, sweepWord, strconv.Itoa(sessionOf(0)), markVariable}
}

// Sweep reports whether args are those with which a guard starts this program. If so, it waits for the
// death of the guard's parent, and kills the processes of its command.
//
// They belong to init by now, so only their environment shows where they came from. A daemon in
// another session is spared.
func Sweep(args []string) bool {
	if len(args) != 3 || args[0] != sweepWord {
		return false
	}
	session, _ := strconv.Atoi(args[1])
	mark := args[2] + "=" + os.Getenv(args[2])
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
	killGroupAtEOF(os.Stdin)

	// A list can miss a process that forks or execs meanwhile, so one empty list proves nothing.
	const enoughEmptyLists = 20
	deadline := time.Now().Add(patience)
	for empty := 0; empty < enoughEmptyLists && time.Now().Before(deadline); empty++ {
		inSession, _ := listProcessesIf(func(pid int) bool { return sessionOf(pid) == session })
		for _, p := range inSession {
			if slices.Contains(readStrings(p.PID, "environ"), mark) {
				p.signal(syscall.SIGKILL)
				empty = 0
			}
		}
		time.Sleep(firstLook)
	}
	return true
}

// readStrings returns the NUL-separated strings of a file of the process pid, or nil if it can't be read.
func readStrings(pid int, file string) []string {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/" + file)
	if err != nil {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
}

// killGroupAtEOF does the work of guardScript where there is no shell. After that script, pipe is empty.
func killGroupAtEOF(pipe io.Reader) {
	group := 0
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		group, _ = strconv.Atoi(lines.Text()) // an empty line gives 0
	}
	if group > 1 {
		_ = syscall.Kill(-group, syscall.SIGKILL)
	}
}

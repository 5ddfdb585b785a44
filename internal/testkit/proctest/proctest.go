// Package proctest observes the processes that a test has started.
package proctest

import (
	"bytes"
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Words returns the words in a file, such as the PIDs that processes have written there, or
// none if the file does not exist yet.
func Words(t *testing.T, name string) []string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return strings.Fields(string(b))
}

// Alive reports whether the process pid exists, and is not exiting. It needs Linux's /proc.
func Alive(pid string) bool {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return false
	}
	// A process closes its pipes before it becomes a zombie, but after the kernel has set this flag.
	const exiting = 4
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	flags, _ := strconv.Atoi(fields[6])
	return flags&exiting == 0
}

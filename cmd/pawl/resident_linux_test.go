package main

import (
	"os/exec"
	"regexp"
	"strconv"
	"testing"
)

var highWater = regexp.MustCompile(`VmHWM:\s+(\d+) kB`)

// resident returns the peak resident set size of a pawl run, in bytes. The command under the lock
// reads it from /proc. The figure that the kernel reports to the parent would include the parent's own
// memory, because the child starts as a copy of it.
func resident(t *testing.T, program, url string) int64 {
	t.Helper()
	out, err := exec.Command(program, "run", "--url", url, "k", "--", "/bin/sh", "-c", "cat /proc/$PPID/status").CombinedOutput()
	m := highWater.FindSubmatch(out)
	if err != nil || m == nil {
		t.Fatalf("the status of pawl run: %v\n%s", err, out)
	}
	kib, _ := strconv.ParseInt(string(m[1]), 10, 64)
	return kib << 10
}

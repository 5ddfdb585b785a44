package clients

import (
	"runtime"
	"testing"
)

func TestALeaseKeepsTheTrueTimeUnderBun(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the package reads the uptime only on Linux")
	}
	t.Parallel()
	if got := output(t, bun(t, node(t, "bun-clock.mjs"))); got != "done\n" {
		t.Errorf("got %q, want that the script reaches its end", got)
	}
}

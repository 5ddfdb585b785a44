package main

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestAForcedReleaseSparesTheNextForeignHolder(t *testing.T) {
	t.Parallel()
	r, url := startRedis(t)
	r.Do("SET", "lock:k", "1")
	p := testserver.StartProxy(t, r.Addr)
	var removed atomic.Int32
	p.Watch(func(d testserver.Direction) {
		if d == testserver.Replies && fmt.Sprint(r.Do("SETNX", "lock:k", "1")) == "1" && removed.Add(1) == 1 {
			p.Cut()
		}
	})
	force := startPawl(t, "redis://"+p.Addr, "force-release", "k", "--id", "1", "--yes")
	if code := force.wait().ExitStatus(); code != exitUnreachable || !strings.Contains(force.stderr.String(), "may have been force-released") {
		t.Errorf("got exit %d and %q, want an unknown outcome", code, force.stderr)
	}
	if removed.Load() != 1 || !isHeld(t, url, "k") {
		t.Errorf("got %d removed holders, want only the first", removed.Load())
	}
}

func TestAForcedReleaseSurvivesAConnectionClosedDuringThePrompt(t *testing.T) {
	t.Parallel()
	r, url := startRedis(t)
	r.Do("SET", "lock:k", "1")
	p := testserver.StartProxy(t, r.Addr)
	c := startTerminal(t, "pawl", "force-release", "k", "--id", "1", "--url", "redis://"+p.Addr)
	c.see("Type the lock name")
	p.CutAtNextRequest()
	c.enter("k\n")
	if code := c.wait().ExitStatus(); code != 0 || isHeld(t, url, "k") {
		t.Errorf("got exit %d and %q, want a free lock", code, c.screen)
	}
}

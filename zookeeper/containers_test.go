package zookeeper

import (
	"fmt"
	"sync"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// lastingDirs creates the nodes of keys as persistent nodes, which the server never deletes by itself.
type lastingDirs struct{ *rig }

func (r lastingDirs) make(key string) {
	r.must(r.makeParents(r.dir(key) + "/claim"))
	r.madeDir(r.dir(key))
	cs := &r.pool.containers
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for i := range cs.made {
		cs.made[i].since = cs.made[i].since.Add(-containerAge)
	}
}

func TestAClientDeletesContainersAsFastAsItMakesThem(t *testing.T) {
	t.Parallel()
	r := lastingDirs{newRig(t, SharedServer(t))}
	held := r.take(r.claim("held", 1))
	if n := len(r.pool.containers.made); n != 1 {
		t.Fatalf("got %d containers noted after one lock, want 1", n)
	}
	r.make("block")
	last := r.cycle(r.claim("block", driver.MaxBlock))
	for i := range 3 * fewContainers {
		r.make(fmt.Sprint("order", i))
	}
	polltest.Until(t, "only the latest containers are left, beside the held one and the records", func() bool {
		names, _, err := r.conn.Children(RootOf(t))
		return err == nil && len(names) <= fewContainers+2
	})
	r.rises(r.claim("block", 1), last)
	_, err := r.Renew(t.Context(), held)
	r.must(err)
}

func TestSweepsKeepPaceWithManyGoroutines(t *testing.T) {
	t.Parallel()
	r := newRig(t, SharedServer(t))
	const goroutines, keys = 32, 20
	var all sync.WaitGroup
	for g := range goroutines {
		all.Go(func() {
			for i := range keys {
				r.cycle(r.claim(fmt.Sprint("order", g, "-", i), 16))
			}
		})
	}
	all.Wait()
	polltest.Until(t, "few records are left", func() bool {
		names, _, err := r.conn.Children(RootOf(t) + "/" + recordsDir)
		return err == nil && len(names) <= sweepEvery+2*goroutines
	})
}

package quorum

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/internal/workers"
)

// A crew runs the goroutines that send requests to the nodes, and counts the outstanding releases
// and revocations. Close waits for those, but not for other requests.
type crew struct {
	*workers.Workers

	mu      sync.Mutex
	owed    [atMany + 1]int // counts the unfinished releases and revocations, indexed by whether they are outstanding on few or many nodes (see debt); guarded by mu
	paid    chan struct{}   // wakes Close when a release or revocation finishes, or no longer blocks a majority; capacity 1
	stopped chan struct{}   // closed when Close stops waiting
	closing atomic.Bool
}

// A debt says on how many nodes a release or revocation is still outstanding. It determines how
// long Close waits.
type debt int

const (
	nowhere debt = iota
	atFew        // on so few nodes that other clients can get a majority without them
	atMany
)

// parting is how long Close waits for releases that are outstanding on only a few nodes (atFew).
// Those block no other client.
const parting = 50 * time.Millisecond

func newCrew() *crew {
	stopped := make(chan struct{})
	return &crew{Workers: workers.New(stopped, 0), paid: make(chan struct{}, 1), stopped: stopped}
}

// finish runs f, which sends a revocation to one node, in the background. Revoke itself waits for a
// majority of the nodes, so Close needs to wait for f only briefly.
func (c *crew) finish(f func()) {
	c.owe(nowhere, atFew)
	go func() {
		defer c.owe(atFew, nowhere)
		f()
	}()
}

// owe updates the counts of unfinished releases and revocations that Close waits for: the debt of
// one of them has changed from old to new. The debt named nowhere stands for work that has not
// started yet, or has finished.
func (c *crew) owe(old, new debt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owed[old]--
	c.owed[new]++
	if new < old {
		select {
		case c.paid <- struct{}{}:
		default:
		}
	}
}

// close waits until the outstanding releases no longer block other clients' majorities, and then
// briefly (see parting) for them to reach the remaining nodes. It waits at most d in total. A dead
// or frozen node does not hold it up: claims on that node expire after their TTL.
func (c *crew) close(d time.Duration) {
	if c.closing.Swap(true) {
		return
	}
	defer close(c.stopped)
	end := time.NewTimer(d)
	defer end.Stop()
	var moment <-chan time.Time
	for {
		c.mu.Lock()
		few, many := c.owed[atFew], c.owed[atMany]
		c.mu.Unlock()
		switch {
		case few+many == 0:
			return
		case many > 0:
			moment = nil
		case moment == nil:
			moment = time.After(parting)
		}
		select {
		case <-c.paid:
		case <-moment:
			return
		case <-end.C:
			return
		}
	}
}

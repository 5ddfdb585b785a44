package quorum

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/internal/workers"
)

// A requestRunner runs the goroutines that send requests to the nodes, and counts the outstanding
// releases and revocations. Close waits for those, but not for other requests.
type requestRunner struct {
	*workers.Workers

	mu         sync.Mutex
	pending    [pendingOnMany + 1]int // the number of unfinished releases and revocations, indexed by pendingNodes; guarded by mu
	progressed chan struct{}          // wakes Close when a release or revocation finishes, or no longer blocks a majority; capacity 1
	stopped    chan struct{}          // closed when Close stops waiting
	closing    atomic.Bool
}

// pendingNodes says on how many nodes a release or revocation is still outstanding. It determines how
// long Close waits.
type pendingNodes int

const (
	pendingOnNone pendingNodes = iota
	pendingOnFew               // on so few nodes that other clients can get a majority without them
	pendingOnMany
)

// closeGrace is how long Close waits for releases that are outstanding on only a few nodes
// (pendingOnFew). Those block no other client.
const closeGrace = 50 * time.Millisecond

func newRequestRunner() *requestRunner {
	stopped := make(chan struct{})
	return &requestRunner{Workers: workers.New(stopped, 0), progressed: make(chan struct{}, 1), stopped: stopped}
}

// runPending runs f, which sends a revocation to one node, in the background. Revoke itself waits for a
// majority of the nodes, so Close needs to wait for f only briefly.
func (c *requestRunner) runPending(f func()) {
	c.updatePending(pendingOnNone, pendingOnFew)
	go func() {
		defer c.updatePending(pendingOnFew, pendingOnNone)
		f()
	}()
}

// updatePending moves one release or revocation from the count old to the count new, and wakes Close
// if that is progress. pendingOnNone stands for work that has not started yet, or has finished.
func (c *requestRunner) updatePending(old, new pendingNodes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending[old]--
	c.pending[new]++
	if new < old {
		select {
		case c.progressed <- struct{}{}:
		default:
		}
	}
}

// close waits until the outstanding releases no longer block other clients' majorities, and then
// briefly (see closeGrace) for them to reach the remaining nodes. It waits at most d in total. A dead
// or frozen node does not hold it up: claims on that node expire after their TTL.
func (c *requestRunner) close(d time.Duration) {
	if c.closing.Swap(true) {
		return
	}
	defer close(c.stopped)
	end := time.NewTimer(d)
	defer end.Stop()
	var grace <-chan time.Time
	for {
		c.mu.Lock()
		few, many := c.pending[pendingOnFew], c.pending[pendingOnMany]
		c.mu.Unlock()
		switch {
		case few+many == 0:
			return
		case many > 0:
			grace = nil
		case grace == nil:
			grace = time.After(closeGrace)
		}
		select {
		case <-c.progressed:
		case <-grace:
			return
		case <-end.C:
			return
		}
	}
}

package quorum

import (
	"context"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/dice"
	"github.com/pawlock/pawl/internal/workers"
)

// If no node signals a release, Wait polls. The interval starts at minPoll, and doubles with each
// lost attempt, up to maxPoll.
const (
	minPoll = 100 * time.Millisecond
	maxPoll = 800 * time.Millisecond
)

// maxGrowth limits how many times the random delay after a wake-up doubles. With longer delays, the
// waiters that have lost most often would keep losing to newcomers.
const maxGrowth = 5

// A node's signal is only a hint, so a waiter also polls: at first every 50 to 150 ms, and later about once a
// second.

// Wait implements driver.Backend. It returns when the key may be free on a majority of the nodes.
// All waiters for a key are woken at the same time, so Wait adds a random delay, which grows with
// each attempt that another waiter won.
func (b *Backend) Wait(ctx context.Context, c driver.Claim, held *driver.HeldError) error {
	refusals, losses := b.claims.refusals(c.ID, len(b.nodes))
	nodes := 0
	for _, r := range refusals {
		if r != nil {
			nodes++
		}
	}
	// need is how many of the nodes that blocked the last attempt must become free for a majority.
	// The remaining nodes were free, or did not respond.
	need := max(1, nodes-(len(b.nodes)-b.majority()))
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	ready := make(chan struct{}, len(b.nodes))
	for i, r := range refusals {
		if r == nil {
			continue
		}
		s := b.nodes[i]
		go func() {
			n := c
			n.ID = c.ID + "~0"
			n.Queue = false
			n.Block = 1
			if s.Backend.Wait(inner, n, r) == nil {
				ready <- struct{}{}
			}
		}()
	}
	poll := min(minPoll<<min(losses, 5), maxPoll)
	poll = poll/2 + dice.N(ctx, poll)
	if held != nil && held.Left >= 0 && held.Left < poll {
		poll = held.Left + dice.N(ctx, 2*time.Millisecond)
	}
	timer := time.NewTimer(poll)
	defer timer.Stop()
	for need > 0 {
		select {
		case <-ready:
			need--
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if losses > 1 {
		window := min(minPause<<min(losses, maxGrowth), b.timeout(c.TTL))
		return workers.Sleep(ctx, dice.N(ctx, window))
	}
	return nil
}

// refusals returns the HeldError that each node gave the claim's last attempt, and how many
// consecutive attempts the claim has lost to others.
func (k *claimTable) refusals(id string, nodes int) (refuse []*driver.HeldError, losses int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.byID[id]
	if e == nil || e.refuse == nil {
		return make([]*driver.HeldError, nodes), 0
	}
	return e.refuse, e.losses
}

package quorum

import (
	"context"
	"time"

	"github.com/pawlock/pawl/internal/ballot"
)

// An attempt gives up on slow nodes soon after a majority has responded, because they may be frozen.
// But a release may have missed a fast node. That leftover would then defeat every attempt until it
// expires, although the key is free. Acquire therefore looks at the late votes of its failed attempts:
//
//  1. The attempt fails, and releases its nodes. If it kept them during the next step, it would block
//     other clients and a holder's rejoin, and for a whole TTL if its process were killed.
//  2. Before it reports the key as held, it waits for the slow nodes that could complete a majority.
//  3. If they have granted, the key was free. The next attempts are patient: they wait for all nodes.
//     If a concurrent attempt has them, the votes are split, and Acquire retries too.

// awaitLateVotes waits while healthy nodes that have not responded could show that the key was free.
// It uses only half of the remaining time, so that the caller gets ErrHeld even if they have frozen.
// It skips a node that had already been silent for that long when the attempt began. Otherwise, tries
// that share a deadline would each halve the remaining time, until one of them timed out.
func (h *attempt) awaitLateVotes(ctx context.Context, l call, began time.Duration) {
	b := h.quorum
	limit := time.Until(l.deadline) / 2
	skipped := make([]bool, len(b.nodes))
	for i, s := range b.nodes {
		_, failing := s.health(b.now())
		skipped[i] = failing || s.silentSince(began-limit)
	}
	_ = h.wait(ctx, limit, func() bool {
		granted, awaited := h.grantedVotes(), 0
		for i := range b.nodes {
			if h.attempt.Vote(i) == ballot.Silent && !skipped[i] {
				awaited++
			}
		}
		return granted >= b.majority() || granted+awaited < b.majority()
	})
}

// gaveUpTooSoon reports whether a majority has granted the attempt, but only after it had failed.
func (h *attempt) gaveUpTooSoon() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.attempt.Outcome() == ballot.Contended && h.grantedVotes() >= h.quorum.majority()
}

// grantedVotes counts the nodes that have granted the attempt, even if they were released since. mu is held.
func (h *attempt) grantedVotes() (n int) {
	for i := range h.errs {
		if h.attempt.Vote(i) == ballot.Yes {
			n++
		}
	}
	return n
}

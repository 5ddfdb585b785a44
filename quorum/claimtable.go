package quorum

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/recent"
)

// A claimTable tracks the claims that this backend is acquiring or holding, by ID.
type claimTable struct {
	mu      sync.Mutex
	byID    map[string]*entry          // guarded by mu
	pruneAt int                        // the size of byID at which add next removes stale entries; guarded by mu
	ended   recent.Map[string, ending] // the most recently ended claims; guarded by mu
}

// An entry is the state of one claim: its successful attempt, and its failed ones.
type entry struct {
	turn chan struct{} // a semaphore of 1, held during an Acquire or a Release of the claim

	// The rest is guarded by claimTable.mu.
	hold   *attempt            // the attempt that won a majority, or nil
	past   []*attempt          // failed attempts that may still have claims on some nodes
	refuse []*driver.HeldError // by node: what blocked the last attempt, or nil if nothing did
	losses int                 // number of consecutive attempts that competing claims have blocked
	until  time.Duration       // when the entry becomes stale, and may be removed
}

// An ending records whether a claim was released or lost.
type ending struct {
	lost   *driver.LostError // why the claim was lost, or nil if it was released
	number uint64            // the number of the attempt that was granted

	leftover *attempt // the lost attempt, if some nodes keep it until Release; otherwise nil
}

const minPruneAt = 1024

// enter waits until no other Acquire or Release of the claim id is running, and returns the claim's
// entry. The caller must call leave on it.
func (b *Backend) enter(ctx context.Context, id string) (*entry, error) {
	k := &b.claims
	k.mu.Lock()
	e := k.byID[id]
	if e == nil {
		e = k.add(id, b.now())
	}
	k.mu.Unlock()
	select {
	case e.turn <- struct{}{}:
		return e, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// leave lets the next Acquire or Release of the claim proceed.
func (e *entry) leave() { <-e.turn }

// add creates an entry. It first removes stale entries, if the map has doubled in size since that
// was last done. mu is held.
func (k *claimTable) add(id string, now time.Duration) *entry {
	if k.byID == nil {
		k.byID = make(map[string]*entry)
		k.pruneAt = minPruneAt
	}
	if len(k.byID) >= k.pruneAt {
		for id, e := range k.byID {
			if len(e.turn) == 0 && now > e.until {
				delete(k.byID, id)
			}
		}
		k.pruneAt = max(minPruneAt, 2*len(k.byID))
	}
	e := &entry{turn: make(chan struct{}, 1), until: now + time.Minute}
	k.byID[id] = e
	return e
}

// find returns the entry for the claim ID, or nil. The bool result reports whether the claim was
// released or lost. If it is true, the ending says which of the two happened.
func (k *claimTable) find(id string) (*entry, ending, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	end, ended := k.ended.Get(id)
	e := k.byID[id]
	return e, end, ended && (e == nil || e.hold == nil) // a recorded ending does not apply if the ID has been granted again
}

// findGrant is like find, but only for the grant that c carries. One claim ID can have several
// grants: after the first has expired, the ID can be granted again through another backend.
// findGrant ignores an entry or an ending that belongs to such another grant.
func (k *claimTable) findGrant(c driver.Claim) (*entry, ending, bool) {
	e, end, ended := k.find(c.ID)
	number, granted := attemptNumber(c.Grant.Ref)
	if !granted {
		return e, end, ended
	}
	if e != nil {
		if h := k.held(e); h != nil && h.number != number {
			e = nil
		}
	}
	return e, end, ended && end.number == number
}

// win records h as the claim's successful attempt. The entry becomes stale after keepFor.
func (k *claimTable) win(id string, e *entry, h *attempt, now, keepFor time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if end, ended := k.ended.Get(id); ended && end.number == h.number {
		return // a concurrent release has already ended this grant, so don't record it as held again
	}
	switch {
	case k.byID[id] != nil:
		e = k.byID[id]
	case e != nil:
		k.byID[id] = e
	default:
		e = k.add(id, now)
	}

	e.hold = h
	e.refuse = nil
	e.losses = 0
	e.until = now + keepFor
}

// lose records that the attempt h failed. The argument refuse has the HeldError of each node on
// which another claim blocked h.
func (k *claimTable) lose(e *entry, h *attempt, refuse []*driver.HeldError, until time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e.past = slices.DeleteFunc(append(e.past, h), (*attempt).settled)
	e.refuse, e.until = refuse, until
	if refuse != nil {
		e.losses++
	}
}

// held returns the entry's successful attempt, or nil.
func (k *claimTable) held(e *entry) *attempt {
	k.mu.Lock()
	defer k.mu.Unlock()
	return e.hold
}

// end records that a grant of the claim was released or lost. Only the first call for each grant has
// an effect.
func (k *claimTable) end(id string, how ending) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e := k.byID[id]; e != nil && e.hold != nil && e.hold.number != how.number {
		return
	}
	delete(k.byID, id)
	if end, ok := k.ended.Get(id); !ok || end.number != how.number {
		k.ended.Set(id, how)
	}
}

// drop removes the entry of a claim that has no successful attempt.
func (k *claimTable) drop(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.byID, id)
}

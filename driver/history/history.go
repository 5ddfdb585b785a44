// Package history judges what the clients of a store saw. It knows nothing about the
// store, so it can judge any store, even through wires that fail. The suite in drivertest
// uses it, and so does pawl verify.
//
// It checks these promises:
//   - No two grants on a key share a token.
//   - A grant that was asked for after another was answered has the greater token.
//   - Clients never rely on more units than there are.
//   - A guard accepts no falling token, and refuses one only if a greater one was granted.
package history

import (
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A History records what the clients of a store saw. Record from as many goroutines as
// you like, then call Check. The zero value is an empty history.
type History struct {
	mu     sync.Mutex
	holds  []Hold  // guarded by mu
	writes []Write // guarded by mu
}

// A Hold is a claim as its client saw it.
type Hold struct {
	Claim    driver.Claim // with the grant
	Sent     time.Time    // when the Acquire that was granted was sent
	Answered time.Time    // and answered: from here on the client relied on it
	Until    time.Time    // when the client stopped to: its release was sent, or its validity was over
}

// A Write is the use of a token at a resource that checks them. Writes are
// recorded in the order in which the resource decided on them.
type Write struct {
	Key      string
	Token    uint64
	Accepted bool
	At       time.Time // for those who read the history; it may be zero
}

// Granted records a claim c with its grant, when its request was sent, and when it was
// answered. The client relies on it for the grant's TTL after the request was sent,
// unless Renewed or Ended says otherwise. The result identifies the hold.
func (h *History) Granted(c driver.Claim, sent, answered time.Time) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds = append(h.holds, Hold{Claim: c, Sent: sent, Answered: answered, Until: sent.Add(c.Grant.TTL)})
	return len(h.holds) - 1
}

// Renewed records that the hold was renewed with a request sent then.
func (h *History) Renewed(hold int, sent time.Time, ttl time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds[hold].Until = sent.Add(ttl)
}

// Ended records that from then on the client did not rely on the hold. A time
// after the end of its validity changes nothing.
func (h *History) Ended(hold int, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if at.Before(h.holds[hold].Until) {
		h.holds[hold].Until = at
	}
}

// Wrote records what a resource decided. Call it in the order in which the
// resource did, under its lock say.
func (h *History) Wrote(w Write) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes = append(h.writes, w)
}

// A Resource checks tokens, as those do that users guard, and records what it
// decides. Its methods may be called concurrently.
type Resource struct {
	History *History // to record in

	mu  sync.Mutex
	top map[string]uint64 // the greatest token seen, by key; guarded by mu
}

// Write reports whether the resource accepts a write with the token of a hold on
// key.
func (r *Resource) Write(key string, token uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	ok := token >= r.top[key]
	if ok {
		if r.top == nil {
			r.top = make(map[string]uint64)
		}
		r.top[key] = token
	}
	r.History.Wrote(Write{Key: key, Token: token, Accepted: ok, At: time.Now()})
	return ok
}

// Holds returns how many grants were recorded.
func (h *History) Holds() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.holds)
}

// Record returns what was recorded, in that order.
func (h *History) Record() ([]Hold, []Write) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.holds), slices.Clone(h.writes)
}

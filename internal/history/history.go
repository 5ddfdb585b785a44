// Package history records the grants and writes that a store's clients observed, and checks them
// for safety violations. It knows nothing about the store, so it works with any store, even over a
// faulty network. Package drivertest and the command pawl verify use it.
//
// It checks these promises:
//   - No two grants on a key share a token.
//   - A grant that was requested after another was received has the greater token.
//   - Clients never rely on more units than there are.
//   - The tokens that a guard accepts never decrease, and it rejects a token only if a greater one
//     was granted.
package history

import (
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A History records the holds and writes that a store's clients observed. Any number of goroutines may
// record concurrently. Call Check afterwards. The zero value is an empty history.
type History struct {
	mu     sync.Mutex
	holds  []Hold  // guarded by mu
	writes []Write // guarded by mu
}

// A Hold is the period during which a client relied on one grant, as that client saw it.
type Hold struct {
	Claim    driver.Claim // the claim, with its Grant field set
	Sent     time.Time    // when the successful Acquire request was sent
	Answered time.Time    // when the response arrived, and the client began to rely on the grant
	Until    time.Time    // when the client stopped relying on the grant: it sent the release, or the grant expired
}

// A Write is one write, with its fencing token, to a resource that checks tokens. Writes are
// recorded in the order in which the resource decided on them.
type Write struct {
	Key      string
	Token    uint64
	Accepted bool
	At       time.Time // for display only; may be zero
}

// Granted records that the claim c was granted. sent is when the request was sent, and answered is
// when the response arrived. The hold lasts for the grant's TTL from sent, unless a call to Renewed
// or Ended changes that. The result identifies the hold in those calls.
func (h *History) Granted(c driver.Claim, sent, answered time.Time) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds = append(h.holds, Hold{Claim: c, Sent: sent, Answered: answered, Until: sent.Add(c.Grant.TTL)})
	return len(h.holds) - 1
}

// Renewed records a renewal of the hold. sent is when its request was sent, and the hold now lasts
// for ttl from that time.
func (h *History) Renewed(hold int, sent time.Time, ttl time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds[hold].Until = sent.Add(ttl)
}

// Ended records that the client stopped relying on the hold at the given time. It has no effect if
// the hold had already expired by then.
func (h *History) Ended(hold int, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if at.Before(h.holds[hold].Until) {
		h.holds[hold].Until = at
	}
}

// Wrote records that a resource accepted or rejected a write. Calls must be in the order of the
// resource's decisions: for example, call Wrote while holding the resource's mutex.
func (h *History) Wrote(w Write) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes = append(h.writes, w)
}

// A Resource simulates a resource that is protected by fencing tokens, and records whether it
// accepts each write. Its methods may be called concurrently.
type Resource struct {
	History *History // where the writes are recorded

	mu  sync.Mutex
	top map[string]uint64 // the greatest token seen, by key; guarded by mu
}

// Write attempts a write with token, a fencing token of the lock on key. It records the attempt,
// and reports whether the resource accepted it.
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

// Record returns copies of the holds and the writes, in the order in which they were recorded.
func (h *History) Record() ([]Hold, []Write) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.holds), slices.Clone(h.writes)
}

package chaos_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/internal/history"
)

// A recorder records what the clients of a round observed. It also acts as the resource that they
// write to.
type recorder struct {
	began   time.Time
	history history.History
	guard   fence.Guard

	mu       sync.Mutex
	ops      map[string][]op      // by key; guarded by mu
	answered map[string]time.Time // by key, the time of the last grant; guarded by mu
	refused  int                  // the number of rejected writes; guarded by mu
}

func newRecorder() *recorder {
	return &recorder{began: time.Now(), guard: new(fence.Memory), ops: make(map[string][]op), answered: make(map[string]time.Time)}
}

func (r *recorder) since(t time.Time) time.Duration { return t.Sub(r.began) }

// granted records a grant, and returns a function that records its end.
func (r *recorder) granted(key, id string, token uint64, sent, answered time.Time) (ended func(time.Time)) {
	// The TTL in the store is not known here, so the end is always recorded.
	c := driver.Claim{Key: key, ID: id, Weight: 1, Capacity: 1, Grant: driver.Grant{Token: token, TTL: time.Hour}}
	hold := r.history.Granted(c, sent, answered)
	r.mu.Lock()
	defer r.mu.Unlock()
	acquire := len(r.ops[key])
	r.ops[key] = append(r.ops[key], op{opAcquire, token, false, r.since(sent), r.since(answered)})
	if answered.After(r.answered[key]) {
		r.answered[key] = answered
	}
	return func(at time.Time) {
		r.history.Ended(hold, at)
		r.mu.Lock()
		defer r.mu.Unlock()
		// After a pause, a lease may expire before its caller sees it. The client still received the
		// grant before the expiry, so move the acquire's return time back to it.
		r.ops[key][acquire].ret = min(r.since(at), r.since(answered))
		r.ops[key] = append(r.ops[key], op{opFree, token, false, r.since(at), forever})
	}
}

// write writes to the guarded resource. An accepted write is recorded inside the guard's callback, so
// the records are in the order of the writes.
func (r *recorder) write(key string, token uint64, call time.Time) {
	r.writeAfter(func() {}, key, token, call)
}

// writeAfter calls stall between the guard's check and the write.
func (r *recorder) writeAfter(stall func(), key string, token uint64, call time.Time) {
	err := r.guard.Do(context.Background(), key, pawl.Token{Key: key, Number: token}, func(context.Context) error {
		stall()
		r.wrote(key, token, true, call)
		return nil
	})
	if err != nil {
		r.wrote(key, token, false, call)
	}
}

func (r *recorder) wrote(key string, token uint64, accepted bool, call time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Wrote(history.Write{Key: key, Token: token, Accepted: accepted})
	r.ops[key] = append(r.ops[key], op{opWrite, token, accepted, r.since(call), r.since(time.Now())})
	if !accepted {
		r.refused++
	}
}

// tokens returns the tokens that were granted on key.
func (r *recorder) tokens(key string) (tokens []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.ops[key] {
		if o.kind == opAcquire {
			tokens = append(tokens, o.token)
		}
	}
	return tokens
}

// writeOfTheFirst writes to key with its highest token, and then with its lowest, which is stale.
func (r *recorder) writeOfTheFirst(key string) {
	if tokens := r.tokens(key); len(tokens) > 1 {
		r.write(key, slices.Max(tokens), time.Now())
		r.write(key, slices.Min(tokens), time.Now())
	}
}

// late is how long a slow write stalls.
const late = 100 * ms

// slowWrites sends two slow writes with the token of the key's first holder. The first stalls between
// the guard's check and the write, while the last holder writes. The second arrives late. Nobody may
// have written to key before, or the guard would reject the first write immediately.
//
// Set open if the guard is known to admit another writer during the stall. The stall then lasts until
// the last holder has written.
func (r *recorder) slowWrites(key string, open bool) {
	tokens := r.tokens(key)
	if len(tokens) < 2 {
		return
	}
	var last sync.WaitGroup
	r.writeAfter(func() {
		last.Go(func() { r.write(key, slices.Max(tokens), time.Now()) })
		if open {
			last.Wait()
		}
		time.Sleep(late)
	}, key, slices.Min(tokens), time.Now())
	last.Wait()
	time.Sleep(late)
	r.write(key, slices.Min(tokens), time.Now())
}

func (r *recorder) refusals() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refused
}

func (r *recorder) lastAnswer(key string) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.answered[key]
}

// check returns the violations in the history. If exclusive is false, overlapping holds are not
// violations, and are counted in overlaps.
func (r *recorder) check(exclusive bool) (wrong []string, overlaps int) {
	for _, v := range r.history.Check() {
		if v.Property == history.NoOverlap && !exclusive {
			overlaps++
			continue
		}
		wrong = append(wrong, v.String())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, ops := range r.ops {
		switch linearizable(ops, exclusive) {
		case porcupine.Illegal:
			wrong = append(wrong, fmt.Sprintf(modelSays+"the %d operations on %q have no legal order", len(ops), key))
		case porcupine.Unknown:
			wrong = append(wrong, fmt.Sprintf(undecided+"too many of the %d operations on %q overlap", len(ops), key))
		}
	}
	return wrong, overlaps
}

// modelSays is the prefix of the model's findings. Findings without it come from the direct invariant
// checks.
const modelSays = "model: "

// undecided is the prefix of a finding that the model could not judge the history. That is a flaw of
// the test, not a violation.
const undecided = "undecided: "

func isOfModel(w string) bool { return strings.HasPrefix(w, modelSays) }

// String lists the operations in the order in which they were called.
func (r *recorder) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	for key, ops := range r.ops {
		ops = slices.Clone(ops)
		slices.SortFunc(ops, func(x, y op) int { return int(x.call - y.call) })
		for _, o := range ops {
			fmt.Fprintf(&b, "%s: %v to %v: %s\n", key, o.call, o.ret, lockModel(true).DescribeOperation(o, nil))
		}
	}
	return b.String()
}

// endOf returns when a lease that is being released or was lost stopped being valid: now, or at its
// deadline if that has passed.
func endOf(lease *pawl.Lease) time.Time {
	now := time.Now()
	if d := lease.Deadline(); d.Before(now) {
		return d
	}
	return now
}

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
	"github.com/pawlock/pawl/driver/history"
	"github.com/pawlock/pawl/fence"
)

// A recorder keeps what the clients of a round saw, and is the resource that they
// write to.
type recorder struct {
	began   time.Time
	history history.History
	guard   fence.Guard

	mu       sync.Mutex
	ops      map[string][]op      // by key; guarded by mu
	answered map[string]time.Time // when the last grant was; guarded by mu
	refused  int                  // writes; guarded by mu
}

func newRecorder() *recorder {
	return &recorder{began: time.Now(), guard: new(fence.Memory), ops: make(map[string][]op), answered: make(map[string]time.Time)}
}

func (r *recorder) since(t time.Time) time.Duration { return t.Sub(r.began) }

// granted records a grant. Its end is told by the function that it returns.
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
		// After a pause, a lease may be over before its caller sees it. The client had its answer before that end.
		r.ops[key][acquire].ret = min(r.since(at), r.since(answered))
		r.ops[key] = append(r.ops[key], op{opFree, token, false, r.since(at), forever})
	}
}

// write is the guarded resource. The write itself records each token that the guard
// accepts, so the records have the order of the writes.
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

// tokens returns those that were granted on key.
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

// writeOfTheFirst writes to key with the last token of all, and then with the first.
func (r *recorder) writeOfTheFirst(key string) {
	if tokens := r.tokens(key); len(tokens) > 1 {
		r.write(key, slices.Max(tokens), time.Now())
		r.write(key, slices.Min(tokens), time.Now())
	}
}

// late is how long a slow write stalls.
const late = 100 * ms

// slowWrites makes the first holder of key slow twice. Its first write stalls behind the
// check, while the last holder writes. Its second write comes late. Nobody may have written
// to key before, or the guard refuses the first write at once.
//
// If the guard is known to be open, the stall lasts until the last holder has written.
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

// check returns what is wrong with the history, and how many holds overlapped
// where that was not promised.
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

// modelSays begins what the model found; the rest is of the direct invariants.
const modelSays = "model: "

// undecided begins a fault of the test: the model could not judge the history.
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

// endOf returns when the promise of a lease ends that is released, or was lost,
// now.
func endOf(lease *pawl.Lease) time.Time {
	now := time.Now()
	if d := lease.Deadline(); d.Before(now) {
		return d
	}
	return now
}

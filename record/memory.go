package record

import (
	"bytes"
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/internal/backlog"
)

// A memory has what this process has seen last of each key.
type memory struct {
	mu   sync.Mutex
	keys map[seat]*known // guarded by mu
	busy int             // keys that were in use when the others were forgotten; guarded by mu
}

// A seat names an owner of a key. Only requests that flee from a stuck owner use a spare one.
type seat struct {
	key   string
	spare int
}

// A known key has an owner while it has requests: the goroutine that runs backend.own.
type known struct {
	seat
	waiters backlog.Waiters
	users   int           // goroutines between enter and leave; guarded by memory.mu
	poke    chan struct{} // tells an owner that pauses of a new request
	size    atomic.Int64  // of state, for others than the owner

	mu      sync.Mutex
	owned   bool                 // guarded by mu
	pending [lanes][]*request    // guarded by mu
	called  time.Time            // when the owner began, or last called the store; guarded by mu
	pauses  map[string]time.Time // by claim: when a backoff ends that has outlasted its request; guarded by mu

	// The rest is the owner's.
	line      *line          // as the record has it; changes are made to a clone
	state     []byte         // of the record
	confirmed time.Time      // when the store last had that record; zero if it must be loaded
	version   string         // of the record
	reading                  // the last one
	next      <-chan reading // from readAhead
	yield     time.Time      // until then acquires leave the record to other clients
	rival     time.Time      // when a load last found the write of another client
	slowLooks int            // loads of waiters that ran out of time since a load has succeeded

	traffic    traffic
	othersLast uint64    // other clients have got no token above this, as far as the record shows
	losing     time.Time // since then all swaps have failed; zero if the last one has not
	lastLost   time.Time
}

const (
	maxKnown = 4096             // keys; then those are forgotten that nobody uses
	maxAge   = 5 * time.Second  // after that a record is loaded again: somebody may have set the store's clock
	drift    = 1000             // clocks differ by less than one part of this
	nap      = time.Millisecond // two readings of the clocks may be so far apart
)

// enter returns what is known of key, and keeps it until leave.
func (m *memory) enter(key seat) *known {
	m.mu.Lock()
	defer m.mu.Unlock()
	k := m.keys[key]
	if k == nil {
		if len(m.keys) >= m.busy+maxKnown {
			maps.DeleteFunc(m.keys, func(_ seat, k *known) bool { return k.users == 0 && k.waiters.Empty() })
			m.busy = len(m.keys)
		}
		if m.keys == nil {
			m.keys = make(map[seat]*known)
		}
		k = &known{seat: key, poke: make(chan struct{}, 1)}
		m.keys[key] = k
	}
	k.users++
	return k
}

func (m *memory) leave(k *known) {
	m.mu.Lock()
	defer m.mu.Unlock()
	k.users--
}

func (k *known) forget() { k.confirmed = time.Time{} }

func (k *known) setRecord(l *line, version string, state []byte) {
	k.line, k.version, k.state = l, version, state
	k.size.Store(int64(len(state)))
}

// fresh reports whether the line may still be as the store has it, and k.clock is right. It is
// not if the machine has slept. Then our clock stood still, and what we write would end early.
func (k *known) fresh() bool {
	if k.confirmed.IsZero() {
		return false
	}
	now := time.Now()
	awake := now.Sub(k.sent)
	slept := now.Round(0).Sub(k.wall) - awake // or somebody has set the wall clock
	return awake < maxAge && slept.Abs() <= nap+awake/drift
}

func (k *known) load(ctx context.Context, s Store) error {
	k.forget()
	k.call()
	r, clock, err := read(ctx, s, k.key)
	if err != nil {
		return err
	}
	k.slowLooks = 0
	return k.keep(r, clock)
}

// keep takes r, which the store has just sent, as the record.
func (k *known) keep(r Record, clock reading) error {
	if r.Stale != nil {
		return r.Stale
	}
	if k.line == nil || r.Version != k.version || !bytes.Equal(r.State, k.state) {
		l, err := parse(k.key, r)
		if err != nil {
			return err
		}
		if k.line == nil {
			k.othersLast = l.Last
		} else if !k.line.history.same(l.history) { // on Objects each load has other times
			k.othersLast, k.rival = l.Last, clock.at
		}
		k.setRecord(l, r.Version, r.State)
	}
	// The store may read its clock first, and then a record that was written after that.
	behind := k.line.clock - k.line.ahead - time.Duration(r.Now.UnixNano())
	k.reading, k.confirmed = clock.catchUp(behind), clock.sent
	k.traffic.note(k.line.history.Serial)
	return nil
}

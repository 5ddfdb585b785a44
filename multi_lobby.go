package pawl

import (
	"context"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/multiwait"
)

// A lobby lets the Multis of one client wait for each other, as [multiwait.Lobby] decides.
type lobby struct {
	mu   sync.Mutex      // taken after a claim's mu
	rule multiwait.Lobby // guarded by mu, as are the fields of its visits
}

// A visit is one call of a Multi in its client's lobby.
type visit struct {
	multiwait.Visit
	lobby *lobby
	woken chan struct{} // closed if the departure of another visit has admitted this one
	ended []*Lease      // the leases that have ended, but whose keys it has not left yet; guarded by lobby.mu
}

// enter begins a visit for the exclusive keys of m. The caller must end it with leave or leaveAfter.
func (b *lobby) enter(ctx context.Context, m *Multi) *visit {
	v := &visit{lobby: b, woken: make(chan struct{})}
	v.Wake = func() { close(v.woken) }
	v.Keys = make([]string, 0, len(m.locks))
	for _, l := range m.locks {
		nested, _ := l.checkNesting(ctx) // the rival on such a key would be the caller itself
		if l.exclusive() && !nested {
			v.Keys = append(v.Keys, l.key)
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.rule.Enter(&v.Visit)
	if m.client.traits.WaitersHoldBack { // the store would not know that v waits
		b.rule.Admit(&v.Visit)
	}
	return v
}

// blocker returns the key for which v must wait, and whether it must.
func (v *visit) blocker() (key string, blocked bool) {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()
	if v.Admitted {
		return "", false
	}
	key, _ = v.lobby.rule.Blocker(&v.Visit)
	return key, true
}

// await returns when v is admitted, which is at the latest at the time until on c's clock. It returns
// without admission when ctx is done or c is closed.
func (v *visit) await(ctx context.Context, c *Client, until time.Duration) {
	ctx, stop := c.whileOpen(ctx)
	defer stop()

	interval := v.FirstWait()
	for admitted := false; !admitted; interval = multiwait.Brief {
		timer := time.NewTimer(min(interval, until-c.now().At))
		select {
		case <-v.woken:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}

		v.lobby.mu.Lock()
		if c.now().At >= until {
			v.lobby.rule.Admit(&v.Visit)
		} else {
			v.lobby.rule.Tolerate(&v.Visit)
		}
		admitted = v.Admitted
		v.lobby.mu.Unlock()
	}
}

func (v *visit) hasRival() bool {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()
	return v.Rival
}

// holder returns one of v's keys and its holder, as other visits have noted. Otherwise held is nil.
func (v *visit) holder() (key string, held *HeldError) {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()
	return v.lobby.rule.Holder(&v.Visit)
}

// noteHolder records who holds key, for the errors of visits that end before they ask the store.
func (v *visit) noteHolder(key string, held *HeldError) {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()
	v.lobby.rule.NoteHolder(key, held)
}

// noteLeases records that leases hold their keys.
func (v *visit) noteLeases(leases MultiLease) {
	for _, l := range leases {
		k := l.claim
		k.mu.Lock()
		left := k.term.Deadline() - k.client.now().At
		holder := driver.Holder{Claim: k.Claim, Held: true, Left: left, Age: -1}
		k.mu.Unlock()
		v.noteHolder(l.Key(), &HeldError{Left: left, Holder: holder})
	}
}

// narrow lets v count only on key, until widen is called.
func (v *visit) narrow(key string) {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()
	v.lobby.rule.Narrow(&v.Visit, key)
}

func (v *visit) widen() {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()
	v.lobby.rule.Widen(&v.Visit)
}

func (v *visit) leave() {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()
	v.lobby.rule.Leave(&v.Visit)
}

// leaveAfter leaves each key when its lease has ended, and the store has responded to its release. A Multi
// that was admitted before that response would find the key held.
func (v *visit) leaveAfter(leases MultiLease) {
	for _, key := range v.Keys {
		l := leases.Lease(key)
		l.claim.mu.Lock()
		l.endWith(v, func(error) { v.noteEnd(l) })
		l.claim.mu.Unlock()
	}
}

// noteEnd records that l has ended. It is called with l's claim.mu held.
func (v *visit) noteEnd(l *Lease) {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()
	v.ended = append(v.ended, l)
	if len(v.ended) == 1 {
		go v.leaveEnded()
	}
}

// leaveEnded waits for the releases of the ended leases, also of those that end meanwhile, and then leaves
// their keys together. If it left them one by one, a visit that needs only one of them would always pass an
// older visit that needs several.
func (v *visit) leaveEnded() {
	v.lobby.mu.Lock()
	defer v.lobby.mu.Unlock()

	keys := make([]string, 0, len(v.ended))
	for len(keys) < len(v.ended) {
		l := v.ended[len(keys)]
		v.lobby.mu.Unlock()
		l.awaitRelease()
		v.lobby.mu.Lock()
		keys = append(keys, l.Key())
	}

	v.ended = nil
	v.lobby.rule.Release(keys)
}

// awaitRelease returns when no release of l's claim is in flight.
func (l *Lease) awaitRelease() {
	l.claim.mu.Lock()
	releasing := l.claim.release.inFlight()
	l.claim.mu.Unlock()
	if releasing != nil {
		<-releasing
	}
}

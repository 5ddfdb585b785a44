package redis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/redis/internal/roll"
)

// An attendance keeps a client on the rolls of the masters that it uses, so that a restarted or promoted
// server grants no lock that is still in use. A nil attendance sends every request as it is.
type attendance struct {
	b     *backend
	epoch time.Time
	least time.Duration // the shortest lease that the client announces

	closed context.Context
	stop   context.CancelFunc

	mu        sync.Mutex
	ledger    roll.Ledger            // guarded by mu
	seats     map[uint16]*seat       // guarded by mu: by the slot of their roll
	homes     map[string]*homeRecord // guarded by mu: by the result of Node.Home
	longest   time.Duration          // guarded by mu: the longest lease that the client has asked for
	lastTrack time.Duration          // guarded by mu: when trackSlots last ran
	reloading bool                   // guarded by mu: trackSlots waits for a new slot map
}

// A seat is the client's place on one roll.
type seat struct {
	keys keys
	turn chan struct{} // taken for each exchange with the server, so that only one changes Member

	knocks knocker

	// These are guarded by attendance.mu.
	roll.Member
	home     string        // the server that has the roll, as far as the client knows
	needed   time.Duration // when it last was the roll of a key in use
	timer    *time.Timer   // runs the next beat; nil if none is planned or running
	abandon  func()        // stops waiting for the beat in flight; nil if there is none
	failure  error         // of the last exchange
	failedAt time.Duration // when that found the server unreachable, or 0
}

// A homeRecord is what the client knows of one address.
type homeRecord struct {
	seats []*seat       // one, except behind a sharding proxy, or while slots move
	met   string        // "id:born" of the master that was greeted last
	used  time.Duration // when a request last went there

	nameless time.Duration            // until when the server counts as having no ID
	rollless map[string]time.Duration // by ID: until when a shard behind a proxy counts as having no place for a roll

	lowest      uint16 // its lowest slot
	lowestUntil time.Duration
}

// An admission is what an acquire tells the scripts about the quarantine. With the zero value, any
// server may grant.
type admission struct {
	tickets   string // see roll/ticket.lua
	wasQueued bool   // see acquire/flushed.lua
}

// noTicket matches no master, so the script only says which one it is.
const noTicket = "?"

// A stranger is the ID of a master that has rejected the client's tickets.
type stranger string

func (stranger) Error() string { return "refused, nothing was done: the server has been replaced" }
func (stranger) Unwrap() error { return driver.ErrRefused }

// errOvertaken leaves the outcome unknown, so the caller asks again with the same claim ID.
var errOvertaken = errors.New("the server was replaced while its response was on the way")

// maxRepeats limits how often one call follows a change of master.
const maxRepeats = 4

func newAttendance(b *backend) *attendance {
	a := &attendance{b: b, epoch: time.Now(), least: roll.Pace, seats: map[uint16]*seat{}, homes: map[string]*homeRecord{}}
	if b.quarantine != nil {
		a.least = min(a.least, b.quarantine.MaxTTL)
	}
	a.longest = a.least
	a.closed, a.stop = context.WithCancel(context.Background())
	return a
}

func (a *attendance) now() time.Duration { return time.Since(a.epoch) }

// admit calls acquire with the tickets of the masters that may grant c.
func (a *attendance) admit(ctx context.Context, c driver.Claim, k keys, acquire func(admission) (driver.Grant, error)) (driver.Grant, error) {
	if a == nil {
		return acquire(admission{})
	}
	if c.Downgrade { // it adds no holder
		return a.extend(ctx, c, k, func() (driver.Grant, error) { return acquire(admission{}) })
	}
	a.enter(c)
	defer a.leave()

	var err error
	mayBeGranted := false
	for range maxRepeats {
		var g driver.Grant
		g, err = a.admitOnce(ctx, c, k, acquire)
		mayBeGranted = mayBeGranted || errors.Is(err, errOvertaken)
		if id, isStranger := errors.AsType[stranger](err); isStranger {
			if failed := a.meetStranger(ctx, c, k, string(id)); failed != nil {
				err = failed
				break
			}
		} else if err == nil {
			return g, nil
		} else if !errors.Is(err, errOvertaken) {
			break
		}
	}
	if mayBeGranted && errors.Is(err, driver.ErrRefused) {
		err = fmt.Errorf("%w, and then: %v", errOvertaken, err) // not wrapped, because it says that nothing was done
	}
	return driver.Grant{}, err
}

// admitOnce sends one acquire, after a greeting if the client has no ticket.
func (a *attendance) admitOnce(ctx context.Context, c driver.Claim, k keys, acquire func(admission) (driver.Grant, error)) (driver.Grant, error) {
	home, err := a.b.node.Home(ctx, k.lock)
	if err != nil {
		return driver.Grant{}, failure.Refused(a.b.explain(err, rightsScript, k))
	}
	adm, request := a.admission(c, home)
	if adm.tickets == noTicket {
		// Behind a sharding proxy, the first roll may be on a shard that is paused or dead, and the lock
		// on another. The acquire is sent anyway, and names its master.
		if err := a.meetFirst(ctx, c, k, home); err != nil && !mayBeOneShard(err) {
			return driver.Grant{}, failure.Refused(err)
		}
		adm, request = a.admission(c, home)
	}

	g, err := acquire(adm)
	if !a.record(request, c, home, g, err) {
		return driver.Grant{}, errOvertaken
	}
	return g, err
}

// admission returns the tickets for c, and the request to record its result with.
func (a *attendance) admission(c driver.Claim, home string) (admission, roll.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, h := a.now(), a.home(home)
	request := a.ledger.Send(c.ID, now)
	if now < h.nameless {
		return admission{}, request
	}

	tickets := make([]string, 0, 4)
	for _, s := range h.seats {
		if s.Admits(roll.Announcement(c.TTL, a.least), now) {
			tickets = append(tickets, s.Ticket)
		}
	}
	for id, until := range h.rollless {
		if now < until {
			tickets = append(tickets, id)
		}
	}
	if len(tickets) == 0 {
		return admission{tickets: noTicket}, request
	}
	return admission{tickets: strings.Join(tickets, " "), wasQueued: a.ledger.WasQueued(c.ID, now)}, request
}

// extend calls send, which restarts the TTL of a granted claim. That needs no ticket, and must work
// even if the roll does not.
func (a *attendance) extend(ctx context.Context, c driver.Claim, k keys, send func() (driver.Grant, error)) (driver.Grant, error) {
	if a == nil {
		return send()
	}
	a.enter(c)
	defer a.leave()

	home, err := a.b.node.Home(ctx, k.lock)
	if err == nil && !a.attends(home) { // the lease was resumed from a handle, or its slot has moved
		limited, cancel := withPartOfDeadline(ctx)
		_ = a.meetFirst(limited, c, keys{}, home)
		cancel()
	}
	for range maxRepeats {
		a.mu.Lock()
		request := a.ledger.Send(c.ID, a.now())
		a.mu.Unlock()

		g, err := send()
		if a.record(request, c, home, g, err) {
			return g, err
		}
	}
	return driver.Grant{}, errOvertaken
}

// withPartOfDeadline returns a context that leaves two thirds of the time of ctx to a later request.
func withPartOfDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	end, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Until(end)/3)
}

// attends reports whether the client is on a roll of home, keeps trying to be, or has no use for one.
func (a *attendance) attends(home string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := a.home(home)
	for _, s := range h.seats {
		if s.Next != "" {
			return true
		}
	}
	return a.now() < h.nameless
}

// enter keeps the client on its rolls until leave.
func (a *attendance) enter(c driver.Claim) {
	if c.Renewer != nil {
		c.Renewer.Register(a)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ledger.Enter()
	a.longest = max(a.longest, roll.Announcement(c.TTL, a.least))
}

func (a *attendance) leave() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ledger.Leave(a.now())
}

// record enters the result of request in the ledger. It reports false if a success must not count.
func (a *attendance) record(request roll.Request, c driver.Claim, home string, g driver.Grant, err error) bool {
	claim := roll.Claim{ID: c.ID, Key: c.Key, Token: g.Token, Home: home, TTL: c.TTL, Holder: c.Renewer}
	held, isHeld := errors.AsType[*driver.HeldError](err)
	lost, isLost := errors.AsType[*driver.LostError](err)

	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.now()
	a.home(home).used = now
	switch {
	case now < a.home(home).nameless:
	case err == nil:
		return a.ledger.Granted(request, claim, now)
	case isHeld && held.Place > 0:
		a.ledger.Queued(request, claim)
	case isLost && lost.Reason == driver.Forced:
		a.ledger.Forget(c.ID, now)
	case isLost, isHeld:
		a.ledger.Lost(request, now)
	}
	return true
}

// release records that the work under c has ended.
func (a *attendance) release(c driver.Claim) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ledger.Forget(c.ID, a.now())
}

// home returns the record of an address. It is called with mu held.
func (a *attendance) home(name string) *homeRecord {
	h := a.homes[name]
	if h == nil {
		h = new(homeRecord)
		a.homes[name] = h
	}
	return h
}

// Package rule is the Go implementation of the one rule of package driver.
package rule

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A Line holds the holders and waiters of one key, and implements the granting rule of
// package driver. It is a pure data structure, without a clock, a lock or I/O. Packages memory,
// file and record keep one for each key. The Redis backend's scripts are tested against it.
//
// Entries are in order of arrival. An entry that waits blocks those behind it, so nobody
// overtakes: a reader does not overtake a waiting writer, nor a small share a large one.
type Line struct {
	Last    uint64       // the last token issued, or 0 if there was none yet
	LastID  string       // the ID of the claim that got Last
	Entries []Entry      // live claims, in order of arrival
	Notices []LeftNotice // oldest first
}

// An Entry is a claim in a [Line].
type Entry struct {
	Claim   driver.Claim  // the claim as last requested; its Grant field is set once it is granted
	Held    bool          // true for a holder, false for a waiter
	Kept    bool          // released with a Keep: the key stays locked until Expires
	Expires time.Duration // when the claim expires, on the same clock as [Instant].Clock
	Since   time.Duration // when the claim was granted or, for a waiter, when it joined the queue
	Foreign bool          // another program's lock. It has no token, and if it has no TTL, Inspect shows it as never expiring
}

// A LeftNotice is a stored [driver.Notice], to be delivered to the holder of the claim ID.
type LeftNotice struct {
	ID      string
	Notice  driver.Notice
	Expires time.Duration
	Heard   bool // the response to a renewal has carried it
}

// An Instant is a point in time, read from both a monotonic clock and the wall clock.
type Instant struct {
	Clock time.Duration // monotonic; used to expire claims
	Wall  time.Time     // used for tokens and for display
}

// Acquire grants c if the claims ahead of it leave enough capacity. See [Backend.Acquire].
func (l *Line) Acquire(c driver.Claim, now Instant) (driver.Grant, error) {
	l.Expire(now)
	i := l.find(c.ID)
	inLine := i >= 0

	switch {
	case inLine && l.Entries[i].Kept: // it was released, and only keeps the key locked
		return driver.Grant{}, l.lost(c.ID)
	case inLine && l.Entries[i].Foreign: // another program's lock has the same ID
		return driver.Grant{}, l.lost(c.ID)
	case inLine && l.Entries[i].Held: // already granted, as in a retry after a lost response
		e := &l.Entries[i]
		if c.Downgrade && c.Units() < e.Claim.Units() {
			e.Claim.Weight, e.Claim.Capacity = c.Weight, c.Capacity
		}
		return l.restart(e, c, now), nil
	case c.Downgrade: // only a holder can downgrade
		return driver.Grant{}, l.lost(c.ID)
	case !inLine && l.ended(c.ID): // a late duplicate must not lock the key again
		return driver.Grant{}, l.lost(c.ID)
	case l.Last > driver.MaxToken-driver.MaxBlock:
		return driver.Grant{}, fmt.Errorf("%w: the key has run out of fencing tokens", driver.ErrRefused)
	}

	// A new claim joins the end of the line. A waiter keeps its place, and its TTL restarts.
	if !inLine {
		l.Entries = append(l.Entries, Entry{Since: now.Clock})
		i = len(l.Entries) - 1
	}
	e := &l.Entries[i]
	c.Grant = driver.Grant{} // ignore the caller's value: nothing has been granted yet
	e.Claim = c
	e.Expires = now.Clock + c.TTL

	if l.room(i) {
		l.grant(e, now)
		return e.Claim.Grant, nil
	}

	held := l.held(i, now)
	if !c.Queue { // a claim that does not wait leaves nothing behind
		held.Place = 0
		l.Entries = slices.Delete(l.Entries, i, i+1)
	}
	return driver.Grant{}, held
}

// Ready reports whether c already holds the key, or no other claim would block an Acquire of c.
func (l *Line) Ready(c driver.Claim, now Instant) bool {
	l.Expire(now)
	if i := l.find(c.ID); i >= 0 {
		return l.Entries[i].Held || l.room(i)
	}
	l.Entries = append(l.Entries, Entry{Claim: c})
	ready := l.room(len(l.Entries) - 1)
	l.Entries = l.Entries[:len(l.Entries)-1]
	return ready
}

// Renew restarts the TTL of a granted claim. See [Backend.Renew].
func (l *Line) Renew(c driver.Claim, now Instant) (driver.Grant, error) {
	l.Expire(now)
	i := l.find(c.ID)
	if i < 0 {
		return driver.Grant{}, l.lost(c.ID)
	}

	e := &l.Entries[i]
	switch {
	case !e.Held, // it is only waiting
		e.Kept,                               // it was released, and only keeps the key locked for its Keep
		e.Foreign,                            // another program's lock has the same ID
		e.Claim.Grant.Token != c.Grant.Token: // the entry is another grant with the same ID
		return driver.Grant{}, l.lost(c.ID)
	}

	if i := l.findNotice(c.ID); i >= 0 {
		l.Notices[i].Heard = true
	}
	l.Last = max(l.Last, c.Floor)
	return l.restart(e, c, now), nil
}

// Release withdraws a claim. See [Backend.Release].
func (l *Line) Release(c driver.Claim, now Instant) error {
	l.Expire(now)
	hasToken := c.Grant.Token != 0
	i := l.find(c.ID)
	switch {
	case i < 0:
	case l.Entries[i].Foreign:
		i = -1 // another program's lock has the same ID, so leave it
	case hasToken && c.Grant.Token != l.Entries[i].Claim.Grant.Token:
		i = -1 // c's grant has ended, and the entry belongs to a later request with the same ID, so leave it
	}

	switch {
	case i < 0 && !hasToken:
		return nil // the claim was never granted, so there is nothing to release
	case i < 0:
		return l.lost(c.ID)
	case l.Entries[i].Kept:
		return nil // a duplicate release does not change the time for which the key is kept
	case l.Entries[i].Held && c.Keep > 0:
		l.Entries[i].Kept = true
		l.Entries[i].Expires = now.Clock + min(c.Keep, math.MaxInt64-now.Clock) // without overflow
		return nil
	}
	l.Entries = slices.Delete(l.Entries, i, i+1)
	return nil
}

// Revoke leaves a notice for the holder whose claim ID is id, and ends its claim if n.Force is set.
// See [Backend.Revoke].
func (l *Line) Revoke(id string, n driver.Notice, now Instant) error {
	l.Expire(now)
	i := l.find(id)
	if i < 0 || !l.Entries[i].Held {
		return l.lost(id)
	}
	needsRoom := !n.Force && l.findNotice(id) < 0
	if needsRoom && l.countUnheard() >= driver.MaxNotices {
		return driver.ErrNoticeLimit
	}

	n.At = now.Wall
	l.Notices = slices.DeleteFunc(l.Notices, func(n LeftNotice) bool { return n.ID == id })
	l.Notices = append(l.Notices, LeftNotice{ID: id, Notice: n, Expires: now.Clock + max(driver.Linger, l.Entries[i].Claim.TTL)})
	if n.Force {
		l.Entries = slices.Delete(l.Entries, i, i+1)
	}
	l.dropOldNotices()
	return nil
}

// dropOldNotices keeps the unheard requests, and the latest [driver.MaxNotices] other notices. A
// heard request thus stays for a while, in case the response that carried it was lost.
func (l *Line) dropOldNotices() {
	excess := len(l.Notices) - l.countUnheard() - driver.MaxNotices
	for range excess {
		oldest := slices.IndexFunc(l.Notices, func(n LeftNotice) bool { return !l.unheard(n) })
		l.Notices = slices.Delete(l.Notices, oldest, oldest+1)
	}
}

func (l *Line) countUnheard() (count int) {
	for _, n := range l.Notices {
		if l.unheard(n) {
			count++
		}
	}
	return count
}

// unheard reports whether n is a release request that its holder's next renewal has yet to carry.
func (l *Line) unheard(n LeftNotice) bool {
	if n.Notice.Force || n.Heard {
		return false
	}
	i := l.find(n.ID)
	return i >= 0 && l.Entries[i].Held && !l.Entries[i].Kept
}

// Inspect returns the holders and the waiters. See [Backend.Inspect].
func (l *Line) Inspect(limit int, now Instant) driver.State {
	l.Expire(now)
	s := driver.State{Last: l.Last}
	for _, held := range []bool{true, false} {
		for i := range l.Entries {
			e := &l.Entries[i]
			if e.Held != held {
				continue
			}
			if !held {
				s.Waiting++
			}
			if len(s.Holders) < limit {
				s.Holders = append(s.Holders, e.holder(now))
			}
		}
	}
	for _, n := range l.Notices {
		n.Notice.Holder = n.ID
		s.Notices = append(s.Notices, n.Notice)
	}
	return s
}

// Expire removes expired claims and notices. The other methods call it first.
func (l *Line) Expire(now Instant) {
	l.Entries = slices.DeleteFunc(l.Entries, func(e Entry) bool { return e.Expires <= now.Clock })
	l.Notices = slices.DeleteFunc(l.Notices, func(n LeftNotice) bool { return n.Expires <= now.Clock })
}

// NextExpiry returns the earliest time at which a claim expires unless it is renewed. It returns false
// if the line has no claims.
func (l *Line) NextExpiry() (time.Duration, bool) {
	if len(l.Entries) == 0 {
		return 0, false
	}
	return slices.MinFunc(l.Entries, func(a, b Entry) int { return cmp.Compare(a.Expires, b.Expires) }).Expires, true
}

// room reports whether entry i can be granted, by the rule in the package comment.
func (l *Line) room(i int) bool {
	var heldUnits int64 // can't overflow: there are fewer than 2^32 entries, each of less than 2^31 units
	for j := range l.Entries {
		e := &l.Entries[j]
		switch {
		case j == i:
		case e.Held:
			heldUnits += int64(e.Claim.Units())
		case j < i:
			return false // an earlier waiter goes first
		}
	}

	c := l.Entries[i].Claim
	if c.Exclusive() {
		return heldUnits == 0
	}
	return heldUnits+int64(c.Weight) <= int64(c.Capacity)
}

// grant marks e as held, and gives it its token. No other method creates tokens.
func (l *Line) grant(e *Entry, now Instant) {
	token := l.nextToken(e.Claim.Floor, now.Wall)
	block := max(e.Claim.Block, 1)
	l.Last = token + uint64(block) - 1
	l.LastID = e.Claim.ID

	e.Held = true
	e.Since = now.Clock
	e.Claim.Grant = driver.Grant{Token: token, Block: block, Holder: e.Claim.ID}
	e.Claim.Grant = l.answer(e, now)
}

// nextToken returns a token above l.Last. A quorum client proposes one, so that all its nodes grant
// the same value. For other clients, proposed is 0.
func (l *Line) nextToken(proposed uint64, wall time.Time) uint64 {
	token := l.Last + 1
	if proposed == 0 {
		return max(token, micros(wall)) // so that tokens keep increasing even if the counter is lost
	}

	if l.Last == 0 {
		token = max(token, micros(wall.Add(-time.Second))) // the counter may have been lost
	}
	if proposed > micros(wall.Add(time.Second)) {
		return token // a client with a wrong clock must not exhaust the key's tokens
	}
	return max(token, proposed)
}

// micros returns t as Unix microseconds, or 0 if t is before 1970.
func micros(t time.Time) uint64 { return uint64(max(0, t.UnixMicro())) }

// restart sets e to expire c.TTL from now, and returns its grant.
func (l *Line) restart(e *Entry, c driver.Claim, now Instant) driver.Grant {
	e.Claim.TTL = c.TTL
	e.Expires = now.Clock + c.TTL

	// These two change in only one direction, so that a late request can't undo a Detach.
	e.Claim.Persist = e.Claim.Persist || c.Persist
	e.Claim.Local = e.Claim.Local && c.Local

	g := l.answer(e, now)
	if e.Claim.Units() < c.Units() { // it was downgraded, and the sender of c does not know
		g.Units = e.Claim.Units()
	}
	return g
}

// answer returns the grant of e with the current TTL, time and notice.
func (l *Line) answer(e *Entry, now Instant) driver.Grant {
	g := e.Claim.Grant
	g.TTL = e.Claim.TTL
	g.Now = now.Wall
	g.Notice = l.notice(e.Claim.ID)
	return g
}

// held returns the error for entry i, which has no room.
func (l *Line) held(i int, now Instant) *driver.HeldError {
	h := &driver.HeldError{Last: l.Last, Now: now.Wall, Left: -1}
	var blocker *Entry // the holder that expires last: until then there may be no room
	for j := range l.Entries {
		e := &l.Entries[j]
		if !e.Held && j <= i {
			h.Place++
		}
		if j == i || !e.Held {
			continue
		}
		if blocker == nil || e.Expires > blocker.Expires {
			blocker = e
		}
	}
	if blocker == nil {
		blocker = &l.Entries[0] // there is no holder, so the first waiter is the blocking claim
	}

	h.Holder = blocker.holder(now)
	h.Left = h.Holder.Left
	return h
}

func (e *Entry) holder(now Instant) driver.Holder {
	h := driver.Holder{Claim: e.Claim, Held: e.Held, Done: e.Kept, Foreign: e.Foreign, Left: e.Expires - now.Clock, Age: now.Clock - e.Since}
	if e.Foreign {
		h.Age = -1 // unknown
		if e.Claim.TTL == 0 {
			h.Left = -1 // it never expires
		}
	}
	return h
}

// ended reports whether the claim id, which is not in the line, is known to have held the key
// earlier. The line remembers only the latest grant, and forced releases.
func (l *Line) ended(id string) bool {
	n := l.notice(id)
	forcedOut := n != nil && n.Force
	return l.LastID == id || forcedOut
}

// lost returns the error that explains why the claim with this ID does not hold the key.
func (l *Line) lost(id string) *driver.LostError {
	if n := l.notice(id); n != nil && n.Force {
		return &driver.LostError{Reason: driver.Forced, Notice: n}
	}
	for i := range l.Entries {
		e := &l.Entries[i]
		anotherHolder := e.Held && e.Claim.ID != id
		if anotherHolder && e.Claim.Exclusive() {
			return &driver.LostError{Reason: driver.Stolen}
		}
	}
	return &driver.LostError{Reason: driver.Expired}
}

func (l *Line) notice(id string) *driver.Notice {
	if i := l.findNotice(id); i >= 0 {
		return new(l.Notices[i].Notice)
	}
	return nil
}

func (l *Line) findNotice(id string) int {
	return slices.IndexFunc(l.Notices, func(n LeftNotice) bool { return n.ID == id })
}

func (l *Line) find(id string) int {
	return slices.IndexFunc(l.Entries, func(e Entry) bool { return e.Claim.ID == id })
}

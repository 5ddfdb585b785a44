// Package term is the life of a lease as a pure state machine: when it is
// valid, when to renew it, when to call it lost. It reads no clock, starts no
// timer and does no I/O, so that each of its rules can be tested to the
// nanosecond.
//
// The rules, with S the moment before the last successful request was sent and
// TTL what the store keeps:
//
//   - The store can't end the claim before S + TTL. The lease's deadline is
//     that minus an allowance for clocks of unequal rate. It is never counted
//     from the moment of the answer.
//   - Loss is told a margin before the deadline, by the clock alone, whatever
//     any request is doing.
//   - A renewal that is refused or whose outcome is unknown changes nothing:
//     it is tried again while the lease lasts.
//   - A renewal that says "not yours" is loss at once.
//   - Loss is final. A renewal that succeeds afterwards revives nothing.
package term

import (
	"cmp"
	"time"

	"github.com/pawlock/pawl/driver"
)

// An Instant is a reading of the holder's clock.
type Instant struct {
	At    time.Duration // time that has passed, suspensions of the machine included
	Slept time.Duration // how much of At the machine was suspended
}

// A Config says how a lease is to be kept.
type Config struct {
	RenewEvery time.Duration // between renewals; negative if only the holder asks for them
	Grace      time.Duration // part of the store's TTL that is not the holder's
	Drift      float64       // share of the TTL given away to clocks of unequal rate
	MaxHold    time.Duration // the lease ends so long after its grant; 0 is never
	Pace       time.Duration // if the store's TTL is longer, renewals are timed as with this one; 0 is no limit
}

// Epsilon is given away in every lease beside the drift: stores end claims on
// clocks that tick in milliseconds.
const Epsilon = 2 * time.Millisecond

// A State is what a lease is in.
type State int32

// The states of a lease. Live is the only one that is ever left.
const (
	Live State = iota
	Lost
	Released
)

// A Term is one lease. The zero value is of no use; Start makes one.
type Term struct {
	cfg    Config
	state  State
	fails  int32  // renewals since the last that succeeded
	reason string // why it was lost

	granted time.Duration // when the request that was granted was sent
	sent    Instant       // when the last request that succeeded was sent
	ttl     time.Duration // the holder's part of what the store gave then
	until   time.Duration // the store can't end the claim earlier
	end     time.Duration // a margin before until: when the loss is told
	rtt     time.Duration // smoothed, of renewals
	heard   time.Duration // when the last renewal was answered
	next    time.Duration // when to renew
}

// Start returns the term of a grant with ttl whose request was sent at sent and
// whose answer came at now. It reports false if nothing useful is left of it:
// the claim is to be released.
func Start(cfg Config, ttl time.Duration, sent, now Instant) (Term, bool) {
	t := Term{cfg: cfg, granted: sent.At, rtt: now.At - sent.At}
	t.extend(ttl, sent, 0)
	return t, now.At < t.End()
}

// Due reports whether a renewal is due at now: then call Try, send it, and report what
// became of it. If the time of the lease is over, the term is lost from then on.
func (t *Term) Due(now Instant) bool {
	if now.At >= t.End() {
		t.Lose(t.cause(now))
	}
	return t.state == Live && now.At >= t.Next()
}

// Next returns when to call Due.
func (t *Term) Next() time.Duration {
	if t.cfg.RenewEvery < 0 {
		return t.End()
	}
	return min(t.next, t.End())
}

// Patience returns how long to wait for the answer to a renewal sent at now. A slow answer
// is as good as a quick one, so that is most of the lease. The rest is for a last try, in
// case a dead request blocks those behind it. It may reach beyond the end of the lease,
// which an earlier renewal may still move.
func (t *Term) Patience(now Instant) time.Duration {
	left := t.End() - now.At
	if pace := t.pace(); pace < t.ttl {
		left = min(left, pace-(now.At-t.sent.At)%pace)
	}
	return max(t.pace()/6, 3*t.rtt, left-left/5)
}

// pace returns the TTL by which renewals are repeated and given up. The store keeps a period for
// hours, but its holder must hear of a force as soon as any other.
func (t *Term) pace() time.Duration { return min(t.ttl, cmp.Or(t.cfg.Pace, t.ttl)) }

// Overdue returns after how long the answer to a renewal is later than this store's usual ones.
func (t *Term) Overdue() time.Duration { return 2 * t.rtt }

// Try notes that a renewal is about to be sent, and returns after how long the next
// try is due if no answer comes.
func (t *Term) Try(now Instant) time.Duration {
	timeout := min(t.pace()/6, t.End()-now.At)
	t.next = now.At + timeout
	return timeout
}

// Renewed reports a renewal, sent at sent, that was answered with ttl at now.
// It returns false if it came too late to matter: the claim is to be released.
// The next renewal is moved by jitter, so that leases of the same age spread.
func (t *Term) Renewed(ttl time.Duration, sent, now Instant, jitter time.Duration) bool {
	t.Due(now)
	if t.state != Live {
		return false
	}
	// A renewal that was sent before the last answer may have waited for it. Its round trip
	// is known only within bounds.
	least, most := now.At-max(sent.At, t.heard), now.At-sent.At
	t.rtt += (min(max(t.rtt, least), most) - t.rtt) / 4
	t.heard = now.At
	t.extend(ttl, sent, jitter)
	return true
}

// Failed reports a renewal that was refused, or whose outcome is unknown. The lease ends
// when it would have ended before. Another renewal is due soon, but never later than
// before: otherwise a caller that renews in vain again and again would delay the renewal
// that succeeds.
//
// The pause is at most a twentieth of the TTL, or the lease could expire while the store is back.
// Only a period with more than a TTL left backs off further.
func (t *Term) Failed(now Instant) {
	t.fails++
	longest := t.pace() / 20
	if t.Left(now) > t.pace() {
		longest = t.pace() / 6
	}
	t.next = min(t.next, now.At+min(longest, t.pace()/40<<min(t.fails-1, 3)))
}

// Lose ends a live term for reason, one of those of driver.LostError.
func (t *Term) Lose(reason string) {
	if t.state == Live {
		t.state, t.reason = Lost, reason
	}
}

// Release ends the term, and reports whether it was still live: false means
// that the lease ended before it was released.
func (t *Term) Release(now Instant) bool {
	t.Due(now)
	if t.state == Live {
		t.state = Released
	}
	return t.state == Released
}

// HandOver returns the term of a lease that takes over the rest of a live one. It ends
// when the store's claim does, and has its own MaxHold. It reports false if less than a
// third of the TTL is left. Then renewals are failing, so the next goroutine should ask
// the store.
func (t *Term) HandOver(now Instant) (Term, bool) {
	if t.Left(now) < t.ttl/3 {
		return Term{}, false
	}
	heir := *t
	heir.granted = now.At
	return heir, true
}

// Left returns for how long the lease is sure to last, 0 if it has ended. It
// says so before anyone has called Due: the clock decides, not a timer that may
// be late.
func (t *Term) Left(now Instant) time.Duration {
	if t.state != Live {
		return 0
	}
	return max(0, t.End()-now.At)
}

// End returns when the lease ends unless renewed, which is when its loss is
// told: a margin before its deadline, or when it has been held for MaxHold.
func (t *Term) End() time.Duration {
	if t.outlived(t.end) {
		return t.granted + t.cfg.MaxHold
	}
	return t.end
}

// outlived reports whether at is not before the end of MaxHold. Nothing is added
// to MaxHold, which may be the longest duration there is.
func (t *Term) outlived(at time.Duration) bool {
	return t.cfg.MaxHold > 0 && at-t.granted >= t.cfg.MaxHold
}

// Deadline returns the moment before which the store does not give the key to
// anyone else, if the assumptions about clocks hold.
func (t *Term) Deadline() time.Duration { return t.until }

// Sent returns when the last request that succeeded was sent.
func (t *Term) Sent() Instant { return t.sent }

// State returns what the lease is in.
func (t *Term) State() State { return t.state }

// Reason returns why the lease was lost, one of the reasons of
// driver.LostError.
func (t *Term) Reason() string { return t.reason }

// extend counts from the moment of sending. A lease never gets shorter by a
// renewal: answers may come in another order than they were sent, and one that
// was slow makes the margin wider. The next renewal is due while a third of the
// lease is left to repeat it in, whatever the drift, margin and RenewEvery are.
func (t *Term) extend(ttl time.Duration, sent Instant, jitter time.Duration) {
	ttl -= t.cfg.Grace
	until := sent.At + ttl - Drift(t.cfg.Drift, ttl)
	if until < t.until {
		return
	}
	t.until, t.ttl, t.sent, t.fails = until, ttl, sent, 0
	t.end = max(t.end, until-t.margin())
	t.next = sent.At + min(t.cfg.RenewEvery+jitter, min(t.end-sent.At, t.pace())*2/3)
	t.next = min(t.next, max(sent.At+ttl/6, t.end-t.rtt*3/2)) // a slow answer must come before the end
}

// Drift returns what a lease of ttl gives away to clocks that may differ in
// rate by the share rate.
func Drift(rate float64, ttl time.Duration) time.Duration {
	return time.Duration(rate*float64(ttl)) + Epsilon
}

// margin is between the telling of the loss and the deadline: a tenth of the
// TTL but no more than a second, and two round trips where those are longer.
func (t *Term) margin() time.Duration {
	return min(max(min(t.ttl/10, time.Second), 2*t.rtt), t.ttl/2)
}

// cause returns why the clock has ended the lease. It tells a machine that slept past the
// end from a store that did not answer.
func (t *Term) cause(now Instant) string {
	awake := now.At - (now.Slept - t.sent.Slept)
	switch {
	case t.outlived(t.end):
		return driver.MaxHold // it would have lasted longer
	case awake < t.End():
		return driver.Suspended
	}
	return driver.Expired
}

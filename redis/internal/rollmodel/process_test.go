package rollmodel

import (
	"time"

	"github.com/pawlock/pawl/redis/internal/roll"
)

const (
	poll        = 100 * time.Millisecond
	retry       = 400 * time.Millisecond
	longRenewal = 20 * time.Second // between two renewals of a lease above 30 s
	stopping    = 5 * time.Second  // how long the work under a lease above a minute goes on after its loss
)

// A process has one client, and holds one lease at a time.
type process struct {
	*world
	key     int
	ttl     time.Duration
	rounds  int           // how many more leases it wants
	rests   time.Duration // at most, between two rounds
	isRival bool          // it asks only for keys that an earlier master has granted
	lease   *lease

	ledger                      roll.Ledger
	member                      roll.Member
	longest                     time.Duration
	beating, exchanging, closed bool

	troubles []trouble
	stuckFor time.Duration // how long it goes on using a master that has been replaced
}

// A lease is a claim, and once it is granted the work under it.
type lease struct {
	holder *process
	id     string
	key    int
	ttl    time.Duration

	until    time.Duration // when the work ends at the latest
	ended    bool          // it was released or found lost, so it is renewed no more
	detached bool
	granter  *server
	enrolled bool // its holder was on the roll when it was granted

	// These describe the last grant or renewal that has succeeded.
	sent   time.Duration
	server *server
	entry  string
}

// An outcome is the reply to an acquire or a renewal.
type outcome struct {
	server                   *server
	held, stranger, enrolled bool
}

// lock begins the next round of p.
func (p *process) lock() {
	l := &lease{holder: p, id: p.newName(), key: p.key, ttl: p.ttl}
	p.longest = max(p.longest, p.announcement(l.ttl))
	p.rounds--
	p.ledger.Enter()
	p.acquire(l, false)
}

// acquire asks for l until it is granted.
func (p *process) acquire(l *lease, rejected bool) {
	again := func(d time.Duration) { p.after(d, func() { p.acquire(l, rejected) }) }
	switch {
	case p.admitted(l) && !rejected:
	case p.exchanging:
		again(poll)
		return
	case p.member.StillPaused(p.now) && !rejected:
		again(max(retry, p.member.Pause.Earliest-p.now))
		return
	default:
		p.join()
		p.greet(func(ok bool) {
			if ok {
				p.acquire(l, false)
			} else {
				again(retry)
			}
		})
		return
	}

	if p.isRival {
		p.key = p.keyAtRisk()
		l = &lease{holder: p, id: p.newName(), key: p.key, ttl: p.ttl}
	}
	request, sent, ticket, name := p.ledger.Send(l.id, p.now), p.now, p.member.Ticket, p.member.Entry
	send(p, lockRequest, func(s *server) outcome {
		if s.now > sent+lockTimeout { // its deadline has passed
			return outcome{}
		}
		if !s.admits(ticket) {
			return outcome{stranger: true}
		}
		_, enrolled := s.roll[name]
		return outcome{server: s, held: s.acquire(l), enrolled: enrolled}
	}, func(o outcome, _ bool) {
		switch {
		case o.stranger:
			p.acquire(l, true)
		case o.held && p.record(request, l, sent, o.server):
			p.ledger.Leave(p.now)
			l.granter, l.enrolled = o.server, o.enrolled
			p.work(l)
		default:
			again(retry)
		}
	})
}

// record enters a success in the ledger, and reports whether it counts.
func (p *process) record(request roll.Request, l *lease, sent time.Duration, s *server) bool {
	counts := p.ledger.Granted(request, roll.Claim{ID: l.id, Token: 1, TTL: l.ttl, Holder: p}, p.now)
	if !counts && p.has(repeatsRequests) {
		return false
	}
	l.sent, l.server, l.entry = sent, s, p.member.Entry
	l.until = sent + l.ttl - l.ttl/100 // the holder's allowance for drift
	return true
}

// work holds l for a while, and then releases or detaches it.
func (p *process) work(l *lease) {
	p.lease = l
	p.begin(l)
	p.planRenewal(l)

	if p.isBehind { // a short round would be over before any rival comes
		p.rounds = 0
	}
	switch {
	case p.isRival || p.rounds > 0:
		p.after(p.upTo(time.Second), func() { p.release(l) })
	case p.chance(0.35):
		p.detachSoon(l)
	default:
		p.after(p.upTo(oneOf(p.world, 10*time.Second, 3*time.Minute, 3*time.Minute)), func() { p.release(l) })
	}
}

func (p *process) planRenewal(l *lease) {
	every := l.ttl / 3
	if l.ttl > roll.Pace && p.has(renewsAtPace) {
		every = min(every, longRenewal)
	}
	p.after(max(0, l.sent+every-p.now), func() { p.renew(l) })
}

func (p *process) renew(l *lease) {
	if l.ended || l.detached || p.now >= l.until {
		return
	}
	p.ledger.Enter()
	request, sent := p.ledger.Send(l.id, p.now), p.now
	send(p, lockRequest, func(s *server) outcome { return outcome{server: s, held: s.renew(l)} }, func(o outcome, ok bool) {
		p.ledger.Leave(p.now)
		switch {
		case l.ended || p.now >= l.until:
		case ok && !o.held:
			p.ledger.Lost(request, p.now)
			p.lose(l)
		case ok && p.record(request, l, sent, o.server):
			p.planRenewal(l)
			if p.isBehind && p.chance(0.3) {
				p.detachSoon(l)
			}
		default:
			p.after(retry, func() { p.renew(l) })
		}
	})
}

// lose tells the holder. Its work goes on until the lease would have expired, if a pause can outlast that.
func (p *process) lose(l *lease) {
	p.counts["lost lease"]++
	l.ended = true
	if l.ttl > roll.LongestLease {
		l.until = p.now + stopping
	}
}

// detachSoon leaves l to a process that relies on it, but never renews it.
func (p *process) detachSoon(l *lease) {
	p.after(p.upTo(oneOf(p.world, poll, roll.Beat)), func() {
		if !l.ended && !l.detached {
			l.detached = true
			p.close()
		}
	})
}

func (p *process) release(l *lease) {
	if l.ended || l.detached {
		return
	}
	l.ended, l.until = true, min(l.until, p.now)
	p.lease = nil
	p.ledger.Forget(l.id, p.now)
	send(p, lockRequest, func(s *server) bool { s.release(l); return true }, func(bool, bool) {
		switch {
		case p.isRival || p.rounds > 0:
			p.after(p.upTo(p.rests), p.lock)
		case p.chance(0.5):
			p.close()
		}
	})
}

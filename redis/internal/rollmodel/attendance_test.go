package rollmodel

import (
	"time"

	"github.com/pawlock/pawl/redis/internal/roll"
)

// This file follows beat.go, greet.go and lookforleases.go of package redis.

// join makes p want a place on the roll, and starts its beats.
func (p *process) join() {
	if p.member.Next == "" {
		p.member.Join(p.newName())
	}
	if !p.beating {
		p.beating = true
		p.after(roll.Beat, p.beat)
	}
}

// beat sends what is due, and repeats itself while p is on the roll.
func (p *process) beat() {
	if p.closed || !p.member.Active() {
		p.beating = false
		return
	}
	if p.exchanging {
		p.after(poll, p.beat)
		return
	}

	m, sent := &p.member, p.now
	if p.stays() {
		p.join()
	} else {
		m.Leave()
	}
	if !m.MayBeat(p.longest, sent) {
		p.greet(p.planBeat)
		return
	}

	ticket, name, seen := m.Ticket, m.Entry, time.Duration(m.Seen)
	p.exchanging = true
	send(p, rollRequest, func(s *server) time.Duration { return s.beat(ticket, name, seen) }, func(at time.Duration, ok bool) {
		p.exchanging = false
		if !ok {
			at = -1
		}
		m.Beaten(int64(at), sent)
		if at == 0 {
			p.greet(p.planBeat)
		} else {
			p.planBeat(ok)
		}
	})
}

func (p *process) planBeat(succeeded bool) {
	switch {
	case !p.has(beatsOften):
		p.after(4*time.Second, p.beat)
	case succeeded:
		p.after(roll.Beat, p.beat)
	default:
		p.after(roll.Beat/2, p.beat)
	}
}

func (p *process) stays() bool {
	idle := p.ledger.Idle(p.now)
	if !p.has(staysForLease) && p.lease != nil {
		idle = p.now - p.lease.sent
	}
	if !p.has(staysForPause) {
		return idle < roll.Linger
	}
	return p.member.Stays(idle, p.now) || p.ledger.LostSince(p.member.Vouched) > 0
}

// admitted reports whether p may use its ticket for l.
func (p *process) admitted(l *lease) bool {
	now := p.now
	if !p.has(ticketExpires) {
		now = p.member.Vouched
	}
	return p.member.Admits(p.announcement(l.ttl), now)
}

func (w *world) announcement(ttl time.Duration) time.Duration {
	if !w.has(announcesPace) {
		return roll.Announcement(ttl, 0)
	}
	return roll.Announcement(ttl, roll.Pace)
}

// findings are what a process has learned by looking for its leases.
type findings struct {
	checked     string
	longestLost time.Duration
}

// greet checks in or signs off, and then reports whether that has succeeded.
func (p *process) greet(then func(ok bool)) {
	p.exchanging = true
	p.sendGreeting(findings{}, func(ok bool) {
		p.exchanging = false
		then(ok)
	})
}

func (p *process) sendGreeting(found findings, then func(ok bool)) {
	m, sent := &p.member, p.now
	g := greeting{
		known: m.Master, checked: found.checked, entry: m.Entry, next: m.Next,
		seen: time.Duration(m.Seen), ago: sent - m.Vouched, longest: p.longest, lost: found.longestLost > 0,
	}
	if found.longestLost > roll.LongestLease && p.has(pausesFromNow) {
		g.ago = 0
	}

	send(p, rollRequest, func(s *server) welcome { return s.greet(g) }, func(r welcome, ok bool) {
		switch {
		case !ok:
			then(false)
		case r.look:
			p.look(r, found, then)
		default:
			if r.pause.Why != "" && r.pause.Why != m.Pause.Why {
				p.counts["pause: "+r.pause.Why]++
			}
			m.CheckedIn(roll.CheckIn{
				Name: g.next, Master: r.master, Ticket: r.master, Seen: int64(r.now),
				Announced: g.longest, Pause: r.pause, Sent: sent, Answered: p.now,
			})
			then(true)
		}
	})
}

// look finds out whether the master of r lacks the lease of p, and greets again. It hurries no renewal,
// as if the holder were behind pawl serve.
func (p *process) look(r welcome, found findings, then func(ok bool)) {
	m := &p.member
	m.Suspend()
	vouched := m.Vouched
	if !r.intact {
		vouched = 0
	}
	doubted := p.ledger.Doubt(vouched, p.now) // at most one

	report := func(lost time.Duration) {
		if p.has(reportsRenewal) {
			lost = max(lost, p.ledger.LostSince(m.Vouched))
		}
		p.sendGreeting(findings{r.master, max(found.longestLost, lost)}, then)
	}
	if len(doubted) == 0 || !p.has(looksForLeases) {
		report(0)
		return
	}
	c, key := doubted[0], p.key
	if !r.intact {
		report(c.TTL)
		return
	}

	send(p, rollRequest, func(s *server) time.Duration {
		if s.id != r.master {
			return 0
		}
		return s.left(key, c.ID)
	}, func(left time.Duration, ok bool) {
		kept := c.Keeps(left, p.now) || left > 0 && !p.has(measuresLeases)
		switch {
		case !ok:
			then(false)
		case kept || !p.ledger.Has(c.ID):
			report(0)
		default:
			report(c.TTL)
		}
	})
}

// close tries once to sign off, and ends p.
func (p *process) close() {
	if p.exchanging {
		p.after(poll, p.close)
		return
	}
	p.closed = true
	p.suffer(trouble{kind: exiting, from: p.now, until: forever})

	p.ledger.HolderClosed(p)
	if p.lease != nil && !p.has(looksAtSignOff) {
		p.ledger.Forget(p.lease.id, p.now)
	}
	if p.member.Entry != "" {
		p.member.Leave()
		p.greet(func(bool) {})
	}
}

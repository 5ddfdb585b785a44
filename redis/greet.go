package redis

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/redis/internal/roll"
)

// These are the codes of the replies of greet.lua.
const (
	codeNameless  = 0
	codeCheckedIn = 1
	codeLook      = 2
)

// A greeting is one run of greet.lua, or several if the master has changed.
type greeting struct {
	seat   *seat
	ask    asker
	rights keys // the keys of a lock, if the greeting is also the check of rights.lua

	checked string // the master on which the client has looked for its leases
	report  string // what it has found: see ARGV[8]
	toldNow bool   // a holder with a long TTL has only just been told, so the pause must count from now
}

// An asker runs a script, and returns its reply.
type asker func(ctx context.Context, s *script, k keys, args ...any) (any, error)

func (a *attendance) askNow(ctx context.Context, s *script, k keys, args ...any) (any, error) {
	return a.b.evaluate(ctx, a.b.node, s, k, args...)
}

// visit makes sure that s admits c, or returns why it does not. id names the master that the caller
// expects, or is "". If k has a lock's keys, the greeting may check the permissions for them too.
func (a *attendance) visit(ctx context.Context, s *seat, c driver.Claim, k keys, id string) error {
	began := a.now()
	if err := a.takeTurn(ctx, s); err != nil {
		return err
	}
	defer func() { <-s.turn }()

	a.mu.Lock()
	now := a.now()
	expected := id == "" || id == s.ID()
	known := s.Admits(roll.Announcement(c.TTL, a.least), now) || s.StillPaused(now)
	nameless := now < a.home(s.home).nameless
	mustGreet := !nameless && !(expected && known)
	failedMeanwhile := s.failedAt > began
	if mustGreet {
		a.join(s, roll.Beat)
	}
	err := s.failure
	a.mu.Unlock()

	switch {
	case mustGreet && failedMeanwhile: // concurrent callers share one greeting, and so its error
		return err
	case mustGreet:
		if err := a.greetForCaller(ctx, s, k); err != nil {
			return err
		}
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if s.Pause.Why != "" && (id == "" || id == s.ID()) {
		return pauseError(s.Pause, a.now())
	}
	return nil
}

// takeTurn waits until no other exchange uses s. The caller must then receive from s.turn.
func (a *attendance) takeTurn(ctx context.Context, s *seat) error {
	patience := time.NewTimer(roll.Beat)
	defer patience.Stop()
	for {
		select {
		case s.turn <- struct{}{}:
			return nil
		case <-patience.C: // a beat may hang on a dead connection, while the caller's request would work
			a.mu.Lock()
			if s.abandon != nil {
				s.abandon()
			}
			a.mu.Unlock()
			patience.Reset(roll.Beat)
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", greetScript.name, ctx.Err())
		}
	}
}

// join makes the client want a place on the roll of s, and plans a beat. It is called with mu held.
func (a *attendance) join(s *seat, firstBeat time.Duration) {
	if s.Next == "" {
		s.Join(rand.Text()[:16])
	}
	a.planBeat(s, firstBeat)
}

// greetForCaller greets during a caller's turn. On a single server, the greeting also does the check of
// rights.lua for k if that is due, which saves a short-lived process one round trip.
func (a *attendance) greetForCaller(ctx context.Context, s *seat, k keys) error {
	g := &greeting{seat: s, ask: a.askNow}
	if !a.b.sharded && !a.b.clocks.one.recentlyChecked() {
		g.rights = k
	}
	err := a.greet(ctx, g)

	// A proxy or a cluster may reject keys in two slots, and an ACL either kind of key.
	rejectsKeys := slices.Contains([]string{"CROSSSLOT", "MOVED", "NOPERM"}, failure.Code(err)) || failure.Unexplained(err)
	if g.rights != (keys{}) && rejectsKeys {
		if _, err := a.b.learnClock(ctx, k); err != nil {
			return err
		}
		g.rights = keys{}
		err = a.greet(ctx, g)
	}
	if driver.Late(ctx) == nil { // otherwise the failure is only this caller's
		a.noteResult(s, err)
	}
	return err
}

func (a *attendance) noteResult(s *seat, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.failure = err
	s.failedAt = 0
	if err != nil && failure.Code(err) == "" && !driver.Final(err) && !errors.Is(err, errAbandoned) {
		s.failedAt = a.now()
	}
}

// greet checks in with the master of g.seat, or signs off there. If the master is new, it first looks
// for the client's leases. It is called during a turn of that seat.
func (a *attendance) greet(ctx context.Context, g *greeting) error {
	for range maxRepeats {
		r, in, err := a.sendGreeting(ctx, g)
		if deniedAtOnce(err) && strings.Contains(err.Error(), "key") {
			return fmt.Errorf("the quarantine needs the keys %s and %s: run ACL SETUSER name ~pawl.master:* ~pawl.roll:*; or accept that two can hold a lock, with ?quarantine=off: %w",
				g.seat.keys.master, g.seat.keys.roll, err)
		}
		if err != nil {
			return err
		}

		code := r.int()
		in.Seen = r.int()
		switch {
		case r.err != nil:
			return r.err
		case code == codeNameless:
			a.markNameless(g.seat)
			return nil
		case code == codeCheckedIn:
			return a.checkIn(ctx, g.seat, r, in)
		case code != codeLook:
			return r.unknown(code)
		}

		master, intact := r.string(), r.int() == 1
		if r.err != nil {
			return r.err
		}
		if err := a.lookForLeases(ctx, g, master, intact); err != nil {
			return err
		}
	}
	return stranger("")
}

// sendGreeting runs greet.lua. It returns the reply, and the client's side of the check-in.
func (a *attendance) sendGreeting(ctx context.Context, g *greeting) (*reply, roll.CheckIn, error) {
	s := g.seat
	a.mu.Lock()
	in := roll.CheckIn{Name: s.Next, Announced: a.longest, Sent: a.now()}
	ago := in.Sent - s.Vouched
	if g.toldNow {
		ago = 0
	}
	args := []any{s.Master, s.Seen, ago.Microseconds(), in.Announced.Microseconds(), s.Entry, s.Next, g.checked, g.report, a.home(s.home).met}
	a.mu.Unlock()

	k := g.rights
	k.master, k.roll = s.keys.master, s.keys.roll
	sent := time.Now()
	answer, err := g.ask(ctx, greetScript, k, args...)
	if err != nil {
		return nil, in, err
	}
	values, _ := answer.([]any)
	r := &reply{script: greetScript, values: values}
	in.Answered = a.now()
	if g.rights == (keys{}) {
		return r, in, nil
	}

	g.rights = keys{}
	if _, err := a.b.readRights(ctx, k, r.list(), sent); err != nil {
		return nil, in, err
	}
	return r.list(), in, nil
}

// checkIn records the rest of r, a reply with codeCheckedIn.
func (a *attendance) checkIn(ctx context.Context, s *seat, r *reply, in roll.CheckIn) error {
	in.Master, in.Ticket, in.Born = r.string(), r.string(), r.int()
	in.Pause = r.pause(in.Seen, in.Answered)
	if r.err != nil {
		return r.err
	}
	if a.b.sharded {
		in.Ticket = in.Master // a stamp is in no slot
	}
	if q := a.b.quarantine; q != nil && a.b.marker() == "" { // acquire.lua can't enforce it
		age := max(0, time.Duration(in.Seen-in.Born)*time.Microsecond)
		if ends := in.Answered + q.length() - age; age < q.length() {
			in.Pause = roll.Pause{Earliest: ends, Latest: max(ends, in.Pause.Latest), Why: explicit}
		}
	}
	home, err := a.b.node.Home(ctx, s.keys.master) // the roll follows a failover

	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil && home != s.home {
		a.file(s, home)
	}
	id, _, _ := strings.Cut(in.Master, ":")
	a.home(s.home).met = fmt.Sprintf("%s:%d", id, in.Born)
	s.CheckedIn(in)
	return nil
}

// pause reads "earliest, latest, why". serverNow is the time in that reply, which arrived at now.
func (r *reply) pause(serverNow int64, now time.Duration) roll.Pause {
	earliest, latest, why := r.int(), r.int(), r.string()
	if why == "" {
		return roll.Pause{}
	}
	local := func(at int64) time.Duration { return now + time.Duration(at-serverNow)*time.Microsecond }
	return roll.Pause{Earliest: local(earliest), Latest: local(latest), Why: why}
}

// markNameless lets the server of s grant without tickets, until it is asked again.
func (a *attendance) markNameless(s *seat) {
	a.b.warnOfNoQuarantine("it tells scripts no replication ID or run ID")
	a.mu.Lock()
	defer a.mu.Unlock()
	s.Member = roll.Member{}
	a.home(s.home).nameless = a.now() + checkLife
}

// endPause tells the master that nobody holds a lock.
func (a *attendance) endPause(ctx context.Context) error {
	return a.greet(ctx, &greeting{seat: a.seat(0, ""), ask: a.askNow, report: "nothing-held"})
}

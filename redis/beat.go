package redis

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/roll"
)

const (
	beatRetry = 250 * time.Millisecond // after an error: a restarted server must hear of a loss within its grace

	// beatTimeout is long, because a request that times out closes its connection, and new TLS handshakes
	// prolong a stall. See knock.go for connections that are dead.
	beatTimeout = 10 * time.Second

	// giveUpAfter is how long an idle client tries to sign off. If it can't, the next restart pauses fully.
	giveUpAfter = time.Minute

	signOffTimeout = time.Second
)

// planBeat runs the next beat of s after d, unless one is planned or running. It is called with mu held.
// Between beats there is no goroutine, only a timer.
func (a *attendance) planBeat(s *seat, d time.Duration) {
	if s.timer == nil && a.closed.Err() == nil {
		s.timer = time.AfterFunc(d, func() { a.beat(s) })
	}
}

// beat sends what is due on s, and repeats itself while the client is on that roll.
func (a *attendance) beat(s *seat) {
	a.trackSlots()
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-a.closed.Done():
		return
	}

	ctx, cancel := context.WithCancelCause(a.closed)
	defer cancel(nil)
	a.mu.Lock()
	s.abandon = func() { cancel(errAbandoned) }
	a.mu.Unlock()

	err := a.exchange(ctx, s)
	a.noteResult(s, err)

	a.mu.Lock()
	defer a.mu.Unlock()
	s.abandon, s.timer = nil, nil
	switch {
	case errors.Is(err, driver.ErrClosed), err != nil && a.unneededFor(s) > giveUpAfter:
		s.Member = roll.Member{}
	case err != nil && s.Entry == "" && a.unneededFor(s) > 0: // it has never checked in, so it is no witness
		s.Member = roll.Member{}
	case !s.Active():
	case err != nil && !driver.Final(err) && s.Entry != "":
		a.planBeat(s, beatRetry)
	default:
		a.planBeat(s, roll.Beat)
	}
}

// unneededFor returns for how long the client has had no use for s. It is called with mu held.
func (a *attendance) unneededFor(s *seat) time.Duration {
	now := a.now()
	idle := a.ledger.Idle(now)
	if a.b.sharded {
		idle = max(idle, now-s.needed-2*roll.GreetEvery) // see trackSlots
	}
	return idle
}

// exchange sends a beat, a greeting or the sign-off. It is called during a turn of s.
func (a *attendance) exchange(ctx context.Context, s *seat) error {
	ask := a.patientAsker(s)

	// The decision to leave and the end of the ticket are one step, so that no grant follows the sign-off.
	a.mu.Lock()
	sent, active, idle := a.now(), s.Active(), a.unneededFor(s)
	switch {
	case !active:
	case s.Entry == "" && idle > 0: // its greeting has failed, and no caller is left
		s.Member, active = roll.Member{}, false
	case s.Stays(idle, sent):
		a.join(s, 0)
	case a.ledger.LostSince(s.Vouched) > 0: // its report may start a pause, which the client must stay for
		a.join(s, 0)
	default:
		s.Leave()
	}
	m, longest := s.Member, a.longest
	a.mu.Unlock()
	if !active {
		return nil
	}

	if m.MayBeat(longest, sent) {
		answer, err := ask(ctx, beatScript, s.keys, m.Ticket, m.Entry, m.Seen)
		seen, ok := answer.(int64)
		if !ok {
			seen = -1
		}
		a.mu.Lock()
		s.Beaten(seen, sent)
		a.mu.Unlock()
		if seen > 0 || err != nil {
			return err
		}
	}
	return a.greet(ctx, &greeting{seat: s, ask: ask})
}

// RenewerClosed implements driver.CloseWatcher. It signs off unless another client uses the backend,
// because many programs close only their pawl.Client, and exit.
func (a *attendance) RenewerClosed(holder driver.Renewer) {
	a.mu.Lock()
	a.ledger.HolderClosed(holder)
	a.mu.Unlock()
	a.signOff(func() bool { return !a.ledger.InUse(a.now()) })
}

// close signs off, and ends the beats. A lease may stay behind: a master that has the sign-off has that
// lease too.
func (a *attendance) close() {
	if a == nil {
		return
	}
	a.signOff(func() bool { return true })
	a.stop()
}

// signOff takes the client off each roll for which mayLeave, which is called with mu held, is true.
// Whether or not that succeeds, the client sends nothing more there.
func (a *attendance) signOff(mayLeave func() bool) {
	ctx, cancel := context.WithTimeout(a.closed, signOffTimeout)
	defer cancel()
	var all sync.WaitGroup
	defer all.Wait()

	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.seats {
		if s.Active() && mayLeave() {
			all.Go(func() { a.signOffFrom(ctx, s, mayLeave) })
		}
	}
}

func (a *attendance) signOffFrom(ctx context.Context, s *seat, mayLeave func() bool) {
	if a.takeTurn(ctx, s) != nil {
		return
	}
	defer func() { <-s.turn }()

	a.mu.Lock()
	leaves := mayLeave()
	// A server that does not respond must not delay the exit.
	reachable := s.Entry != "" && !errors.Is(s.failure, errAbandoned)
	if leaves {
		s.Leave()
	}
	a.mu.Unlock()
	if !leaves {
		return
	}
	if reachable {
		_ = a.greet(ctx, &greeting{seat: s, ask: a.askNow})
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	s.Member = roll.Member{}
	if s.timer != nil && s.timer.Stop() {
		s.timer = nil
	}
}

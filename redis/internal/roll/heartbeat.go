package roll

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

const (
	heartbeatRetry = 250 * time.Millisecond // after an error: a restarted server must hear of a loss within its grace

	// heartbeatTimeout is long, because a request that times out closes its connection, and new TLS handshakes
	// prolong a stall. See probe.go for connections that are dead.
	heartbeatTimeout = 10 * time.Second

	// giveUpAfter is how long an idle client tries to sign off. If it can't, the next restart pauses fully.
	// A client with a longer lease tries for that long, because work under a lost lease may still be stopping.
	giveUpAfter = time.Minute

	signOffTimeout = time.Second
)

// planHeartbeat runs the next heartbeat of s after d, unless one is planned or running. It is called with mu held.
// Between heartbeats there is no goroutine, only a timer.
func (r *Client) planHeartbeat(s *session, d time.Duration) {
	if s.timer == nil && r.closed.Err() == nil {
		s.timer = time.AfterFunc(d, func() { r.heartbeat(s) })
	}
}

// heartbeat sends what is due on s, and repeats itself while the client is on that roll.
func (r *Client) heartbeat(s *session) {
	r.trackSlots()
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-r.closed.Done():
		return
	}

	ctx, cancel := context.WithCancelCause(r.closed)
	defer cancel(nil)
	r.mu.Lock()
	s.abandon = func() { cancel(errAbandoned) }
	r.mu.Unlock()

	err := r.exchange(ctx, s)
	r.noteResult(s, err)

	r.mu.Lock()
	defer r.mu.Unlock()
	s.abandon, s.timer = nil, nil
	switch {
	case errors.Is(err, driver.ErrClosed), err != nil && r.unneededFor(s) > max(giveUpAfter, r.longest):
		s.Member = Member{}
	case err != nil && s.Entry == "" && r.unneededFor(s) > 0: // it has never checked in, so it is no witness
		s.Member = Member{}
	case !s.Active():
	case err != nil && !driver.Final(err) && s.Entry != "":
		r.planHeartbeat(s, heartbeatRetry)
	default:
		r.planHeartbeat(s, HeartbeatEvery)
	}
}

// unneededFor returns for how long the client has had no use for s. It is called with mu held.
func (r *Client) unneededFor(s *session) time.Duration {
	now := r.now()
	idle := r.ledger.Idle(now)
	if r.opts.Sharded {
		idle = max(idle, now-s.needed-2*RegisterEvery) // see trackSlots
	}
	return idle
}

// exchange sends a heartbeat, a greeting or the sign-off. It is called during a turn of s.
func (r *Client) exchange(ctx context.Context, s *session) error {
	g := &registration{session: s, patient: true}

	// The decision to leave and the end of the ticket are one step, so that no grant follows the sign-off.
	r.mu.Lock()
	sent, active, idle := r.now(), s.Active(), r.unneededFor(s)
	_, hasLoss := r.ledger.LostSince(s.Vouched)
	switch {
	case !active:
	case s.Entry == "" && idle > 0: // its greeting has failed, and no caller is left
		s.Member, active = Member{}, false
	case s.Stays(idle, sent):
		r.join(s, 0)
	case hasLoss: // its report may start a pause, which the client must stay for
		r.join(s, 0)
	default:
		s.Leave()
	}
	m, longest := s.Member, r.longest
	r.mu.Unlock()
	if !active {
		return nil
	}

	if m.HeartbeatSuffices(longest, sent) {
		seen, err := ask(ctx, r, g, func(ctx context.Context) (int64, error) {
			return r.store.Heartbeat(ctx, s.slot, m.Ticket, m.Entry, m.Seen)
		})
		if err != nil {
			seen = -1
		}
		r.mu.Lock()
		s.RecordHeartbeat(seen, sent)
		r.mu.Unlock()
		if seen > 0 || err != nil {
			return err
		}
	}
	return r.register(ctx, g)
}

// RenewerClosed implements driver.CloseWatcher. It signs off unless another client uses the backend,
// because many programs close only their pawl.Client, and exit.
func (r *Client) RenewerClosed(holder driver.Renewer) {
	r.mu.Lock()
	r.ledger.HolderClosed(holder)
	r.mu.Unlock()
	r.signOff(func() bool { return !r.ledger.InUse(r.now()) })
}

// Close signs off, and ends the heartbeats. A lease may stay behind: a master that has the sign-off has that
// lease too.
func (r *Client) Close() {
	if r == nil {
		return
	}
	r.signOff(func() bool { return true })
	r.stop()
}

// signOff takes the client off each roll for which mayLeave, which is called with mu held, is true.
// Whether or not that succeeds, the client sends nothing more there.
func (r *Client) signOff(mayLeave func() bool) {
	ctx, cancel := context.WithTimeout(r.closed, signOffTimeout)
	defer cancel()
	var all sync.WaitGroup
	defer all.Wait()

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.sessions {
		// A quorum stops waiting for the sign-off from a frozen node, and then closes it.
		if s.Active() && !s.leaving && mayLeave() {
			s.leaving = true
			all.Go(func() { r.signOffFrom(ctx, s, mayLeave) })
		}
	}
}

func (r *Client) signOffFrom(ctx context.Context, s *session, mayLeave func() bool) {
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		s.leaving = false
	}()
	if r.takeTurn(ctx, s) != nil {
		return
	}
	defer func() { <-s.turn }()

	r.mu.Lock()
	leaves := mayLeave()
	// A server that does not respond must not delay the exit.
	reachable := s.Entry != "" && !errors.Is(s.failure, errAbandoned)
	if leaves {
		s.Leave()
	}
	r.mu.Unlock()
	if !leaves {
		return
	}
	if reachable {
		_ = r.register(ctx, &registration{session: s})
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	s.Member = Member{}
	if s.timer != nil && s.timer.Stop() {
		s.timer = nil
	}
}

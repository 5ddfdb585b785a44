package world

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

const (
	exchanges     = 10 * time.Millisecond // enough for all that follows from a request
	rejoinTimeout = TTL / 10
)

// A schedule has a holder, and another process. It calls their quorums itself, so nothing renews
// in the background.
type schedule struct {
	*World
	t             *testing.T
	holder, other *Client
	claim         driver.Claim
}

// playSchedule plays in a world in which each message takes a millisecond.
func playSchedule(t *testing.T, nodes int, play func(s *schedule)) {
	synctest.Test(t, func(t *testing.T) {
		w := New(Config{Nodes: nodes, Clients: 2, Steady: time.Millisecond, Faults: Faults{Skew: time.Microsecond}, Trace: true})
		defer func() {
			if r := w.Close(); t.Failed() || len(r.Violations) > 0 {
				t.Errorf("violations: %v\n%s", r.Violations, strings.Join(r.Trace, "\n"))
			}
		}()
		claim := driver.Claim{Key: Key, ID: driver.NewIdentity("c0").Next(), Weight: 1, Capacity: 1, TTL: TTL}
		play(&schedule{w, t, w.Client(0), w.Client(1), claim})
	})
}

func (s *schedule) context() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), TTL/3)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *schedule) acquire() {
	s.t.Helper()
	var err error
	if s.claim.Grant, err = s.holder.store.Acquire(s.context(), s.claim); err != nil {
		s.t.Fatalf("Acquire: %v", err)
	}
	time.Sleep(2 * rejoinTimeout)
}

// renew keeps the first grant, as the handle of a private server does.
func (s *schedule) renew(c *Client) {
	s.t.Helper()
	if _, err := c.store.Renew(s.context(), s.claim); err != nil {
		s.t.Fatalf("Renew: %v", err)
	}
	time.Sleep(exchanges)
}

func (s *schedule) release(c *Client) {
	s.t.Helper()
	if err := c.store.Release(s.context(), s.claim); err != nil {
		s.t.Fatalf("Release: %v", err)
	}
}

// loseFirstNode ends the hold at node 0, and lets c notice that. Its next renewal may send a rejoin.
func (s *schedule) loseFirstNode(c *Client) {
	s.t.Helper()
	s.Server(0).Expire()
	s.renew(c)
}

func (s *schedule) wantHolds(want ...int) {
	s.t.Helper()
	var got []int
	for i, x := range s.servers {
		x.mu.Lock()
		if len(x.store.holders(x.clock())) > 0 {
			got = append(got, i)
		}
		x.mu.Unlock()
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("nodes with a hold: got %v, want %v", got, want)
	}
}

func TestALeaseOutlastsRestartsOneAtATime(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		for _, empty := range []bool{false, true} {
			playSchedule(t, nodes, func(s *schedule) {
				s.holder.Cut(nodes - 1) // it misses the grant
				lease := s.holder.Acquire(TTL)
				s.holder.Cut()
				standby := make(chan *Lease, 1)
				go func() { standby <- s.other.Acquire(100 * TTL) }()
				for i := range 2 * nodes {
					time.Sleep(5 * TTL) // the quarantine, and some renewals
					s.Server(i % nodes).Snapshot()
					s.Server(i%nodes).Restart(2*TTL, empty)
					time.Sleep(2 * TTL)
				}
				if !lease.Valid() || len(standby) > 0 {
					s.t.Errorf("%d nodes, empty %v: the lease has ended", nodes, empty)
				}
				lease.Release()
				if <-standby == nil {
					s.t.Error("the standby has not got the key after the release")
				}
			})
		}
	}
}

func TestRejoinsAddNoRequestWhileAllNodesAreWell(t *testing.T) {
	playSchedule(t, 3, func(s *schedule) {
		s.acquire()
		s.loseFirstNode(s.holder)
		for range 2 {
			s.renew(s.holder)
			time.Sleep(TTL / 3)
		}
		before := s.sent.Load()
		s.renew(s.holder)
		s.release(s.holder)
		time.Sleep(TTL)
		if got := s.sent.Load() - before; got != 6 {
			s.t.Errorf("requests for a renewal and a release: got %d, want 6", got)
		}
	})
}

func TestARejoinAfterALaterWinnerIsRefused(t *testing.T) {
	playSchedule(t, 3, func(s *schedule) {
		s.acquire()
		s.loseFirstNode(s.holder)
		s.holder.Delay(0, rejoinTimeout/2)
		s.renew(s.holder)
		s.Server(1).Expire()
		s.other.Acquire(TTL).Release()
		time.Sleep(2 * rejoinTimeout)
		s.wantHolds(2)
		if _, err := s.holder.store.Renew(s.context(), s.claim); err == nil {
			s.t.Error("Renew after the grant to another: got nil, want an error")
		}
	})
}

func TestNoRejoinOutlivesARelease(t *testing.T) {
	for delay := time.Duration(0); delay < 2*rejoinTimeout; delay += 7 * time.Millisecond {
		for _, detach := range []bool{false, true} {
			playSchedule(t, 3, func(s *schedule) {
				s.acquire()
				s.loseFirstNode(s.holder)
				s.holder.Delay(0, delay)
				s.renew(s.holder)
				s.holder.Delay(0, 0)
				s.renew(s.holder) // may overtake the rejoin
				releaser := s.holder
				if detach {
					s.claim.Persist, releaser = true, s.other
					s.renew(s.holder)
				}
				began := time.Now()
				s.release(releaser)
				if took := time.Since(began); took > exchanges {
					s.t.Errorf("Release took %v: only the request to node 0 has to wait", took)
				}
				time.Sleep(3 * rejoinTimeout)
				s.wantHolds()
			})
		}
	}
}

func TestAProcessThatEndsRightAfterARejoinLeavesNoHold(t *testing.T) {
	for _, delay := range []time.Duration{0, 2 * exchanges} {
		playSchedule(t, 3, func(s *schedule) {
			s.acquire()
			s.loseFirstNode(s.holder)
			s.holder.Delay(0, delay)
			s.renew(s.holder)
			s.release(s.holder)
			s.holder.store.Close()
			time.Sleep(2 * rejoinTimeout)
			s.wantHolds()
		})
	}
}

func TestAHandleFromBeforeARejoinReleasesItsNode(t *testing.T) {
	playSchedule(t, 3, func(s *schedule) {
		s.acquire()
		s.loseFirstNode(s.holder)
		s.Server(0).Restart(0, true)
		s.release(s.holder)
		time.Sleep(exchanges)

		s.holder.Delay(1, exchanges) // so the refusal of node 0, in its quarantine, comes before the grant
		s.claim.ID = driver.NewIdentity("c0").Next()
		s.acquire()
		for range 12 {
			s.renew(s.holder)
			time.Sleep(TTL / 3)
		}
		s.wantHolds(0, 1, 2)
		s.release(s.other)
		time.Sleep(exchanges)
		s.wantHolds()
	})
}

func TestNoRejoinOfAHoldThatAnotherProcessMayRelease(t *testing.T) {
	for name, hold := range map[string]func(s *schedule) *Client{
		"served": func(s *schedule) *Client {
			s.claim.Persist = true
			s.acquire()
			return s.holder
		},
		"detached": func(s *schedule) *Client {
			s.acquire()
			s.claim.Persist = true
			s.renew(s.holder)
			return s.holder
		},
		"resumed": func(s *schedule) *Client {
			s.acquire()
			return s.other
		},
	} {
		t.Run(name, func(t *testing.T) {
			playSchedule(t, 3, func(s *schedule) {
				c := hold(s)
				s.claim.Persist = false // as a private server sends it
				s.loseFirstNode(c)
				for range 3 {
					time.Sleep(TTL / 3)
					s.renew(c)
				}
				s.wantHolds(1, 2)
			})
		})
	}
}

// Only two clocks are known, so the upper middle is the wrong one.
func TestOneWrongClockDoesNotChooseTheFloorOfARejoin(t *testing.T) {
	playSchedule(t, 3, func(s *schedule) {
		s.holder.Cut(0)
		s.acquire()
		s.Server(1).Step(TTL / 5) // too little to cost its vote
		s.renew(s.holder)
		s.renew(s.holder)
		x := s.Server(2)
		x.mu.Lock()
		defer x.mu.Unlock()
		if _, _, counter := x.store.(*node).Holder(x.clock()); counter <= s.claim.Grant.Token || int64(counter) > x.clock().UnixMicro() {
			s.t.Errorf("counter: got %d, want one between the token %d and the clock %d", counter, s.claim.Grant.Token, x.clock().UnixMicro())
		}
	})
}

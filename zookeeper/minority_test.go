package zookeeper_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// minority kills two of the three servers. The holder must learn of its loss in time. Clients must see
// an outage, not a held lock, even if the remaining server would serve reads. Once the servers are
// back, locks must work again.
func minority(t *testing.T, servers ensemble) {
	const ttl = shortTTL
	holder, other := servers.station(t, ttl, 40*time.Second, nil), servers.station(t, ttl, 40*time.Second, nil)
	lease, err := holder.client.Mutex("minority").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	lost := []*testserver.ZooKeeper{servers.find(t, "leader"), servers.find(t, "follower")}
	for _, s := range lost {
		s.Kill()
	}
	<-lease.Context(t.Context()).Done()
	if cause := context.Cause(lease.Context(t.Context())); !errors.Is(cause, pawl.ErrLost) {
		t.Errorf("the holder: got %v, want ErrLost", cause)
	}
	for _, s := range []*station{holder, other} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if l, err := s.client.Mutex("minority").TryAcquire(ctx); err == nil || errors.Is(err, pawl.ErrHeld) || errors.Is(err, pawl.ErrLost) {
			t.Errorf("TryAcquire: got %v, %v, want an outage", l, err)
		}
		if st, err := s.client.Inspect(ctx, "minority"); err == nil {
			t.Errorf("Inspect: got %+v, want an outage", st)
		}
		cancel()
	}
	for _, s := range lost {
		s.Start()
	}
	if err := other.try(t, "back"); err != nil && !errors.Is(err, pawl.ErrHeld) { // an earlier try that got no response may hold the key
		t.Fatal(err)
	}
	next, err := other.client.Mutex("minority").Acquire(t.Context())
	if err != nil || next.Token().Number <= lease.Token().Number {
		t.Fatalf("the next: got %v, %v, want a token above %d", next, err, lease.Token().Number)
	}
	if err := storetest.Release(t.Context(), next); err != nil {
		t.Error(err)
	}
}

// cutOffLeader checks that a leader without followers does not report a key as held. Until syncLimit
// ticks have passed, such a leader responds to a sync, and serves reads from its own state. In that
// time the other servers may have elected a new leader, and released the key.
func cutOffLeader(t *testing.T, servers ensemble) {
	leader := servers.find(t, "leader")
	u := newUser(t, leader.Addr)
	u.await(t.Context(), u.mutex("cut off", long))
	try := func() error {
		c := u.mutex("cut off", long)
		c.Queue = false
		_, err := u.Acquire(t.Context(), c)
		return err
	}
	if err := firstAnswer(t, try); !errors.Is(err, pawl.ErrHeld) {
		t.Fatalf("with a majority: got %v, want ErrHeld", err)
	}
	for _, s := range servers {
		if s != leader {
			s.Stop()
			defer s.Continue()
		}
	}
	// Followers that run give the leader its majority back, and then ErrHeld is right.
	followerStates := func() (states string) {
		for _, s := range servers {
			if s != leader {
				states += s.ThreadStates() + " "
			}
		}
		return states
	}
	polltest.UntilNil(t, "the followers are stopped", func() error {
		if states := followerStates(); strings.Trim(states, "Tt ") != "" {
			return fmt.Errorf("their threads have the states %q", states)
		}
		return nil
	})
	if err := try(); err == nil || errors.Is(err, pawl.ErrHeld) {
		states := followerStates()
		mode, modeErr := leader.Mode()
		t.Errorf("got %v, want an outage. The followers' threads have the states %q (T is stopped), and the leader's mode is %q, %v", err, states, mode, modeErr)
	}
}

package zookeeper_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

// A server that is starting may accept a connection and never respond on it. The client must reconnect
// long before its leases would expire.
func TestTheClientReconnectsAfterAnUnansweredHandshake(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	addr := zookeeper.SharedServer(t)
	proxy := testserver.StartProxy(t, addr)
	b, err := zookeeper.New([]string{proxy.Addr}, &zookeeper.Options{Root: zookeeper.RootOf(t), SessionTimeout: time.Hour, TickTime: testserver.ZooKeeperTick, Dial: zookeeper.Dial})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	client, err := pawl.New(b, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	polltest.UntilNil(t, "there is a session", func() error {
		_, err := client.Inspect(t.Context(), "k")
		return err
	})
	proxy.Retarget(silent.Addr().String())
	proxy.Cut()
	greeted, err := silent.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer greeted.Close()
	proxy.Retarget(addr)
	polltest.UntilNil(t, "the server answers", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := client.Inspect(ctx, "k")
		return err
	})
}

// A client that retries without queueing must expire a dead process's claim as a waiter does, and no
// sooner.
func TestRepeatedTriesExpireTheClaimOfADeadProcess(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	proxy := testserver.StartProxy(t, addr)
	dead, other := newUser(t, proxy.Addr), newUser(t, addr)
	const ttl = 5 * time.Second
	sent := time.Now()
	dead.take(dead.mutex("k", ttl))
	proxy.Blackhole()
	polltest.Until(t, "a try is granted", func() bool {
		c := other.mutex("k", long)
		c.Queue = false
		_, err := other.Acquire(t.Context(), c)
		if err != nil && !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("a try, %v after the last sign of life: got %v, want ErrHeld or a grant", time.Since(sent), err)
		}
		return err == nil
	})
	if took := time.Since(sent); took < ttl {
		t.Errorf("granted %v after the last sign of life, want not before its TTL of %v", took, ttl)
	}
}

// A closed backend rejects new acquires. Its remaining claims expire with their TTL, unless they are
// released first.
func TestAClosedBackendTakesNothing(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw := rawClient(t, addr)
	u := newUser(t, addr)
	long, short := u.take(u.mutex("long", long)), u.take(u.mutex("short", 5*time.Second))
	u.Close()
	if g, err := u.Acquire(t.Context(), u.mutex("another", time.Second)); !errors.Is(err, driver.ErrClosed) {
		t.Errorf("Acquire: got %+v, %v, want ErrClosed", g, err)
	}
	gone := func(c driver.Claim) {
		t.Helper()
		polltest.UntilNil(t, "the claim on "+c.Key+" ends", func() error {
			if left := nodes(t, raw, zookeeper.RootOf(t)+"/"+c.Key); len(left) != 0 {
				return fmt.Errorf("%q are there", left)
			}
			return nil
		})
	}
	gone(short)
	if left := nodes(t, raw, zookeeper.RootOf(t)+"/long"); len(left) != 1 {
		t.Errorf("the other: got %q, want that it is there", left)
	}
	if err := u.Release(t.Context(), long); err != nil {
		t.Errorf("Release: %v", err)
	}
	gone(long)
	polltest.UntilNil(t, "the session has ended", func() error {
		if _, err := u.Inspect(t.Context(), "k", driver.Query{Limit: 1}); err == nil {
			return errors.New("it is served")
		}
		return nil
	})
}

// lasts kills a follower, the holder's only server, right after it has responded to a renewal, so the
// leader may not know of that renewal. The claim asks for the longest possible TTL, and must last at
// least as long as its grant says.
func lasts(t *testing.T, servers ensemble) {
	const session = 10 * time.Second
	victim, leader := servers.find(t, "follower"), servers.find(t, "leader")
	raw := rawClient(t, leader.Addr)
	b, err := zookeeper.New([]string{victim.Addr}, &zookeeper.Options{SessionTimeout: session, TickTime: testserver.ZooKeeperTick, Dial: zookeeper.Dial})
	if err != nil {
		t.Fatal(err)
	}
	u := user{b, t, driver.NewIdentity("t")}
	defer u.Close()
	polltest.UntilNil(t, "the client is connected", func() error {
		_, err := u.Inspect(t.Context(), "lasts", driver.Query{Limit: 1})
		return err
	})
	c := u.take(u.mutex("lasts", u.Traits().MaxTTL))
	time.Sleep(session/3 - 200*time.Millisecond) // until just before the client would ping
	sent := time.Now()
	g, err := u.Renew(t.Context(), c)
	victim.Kill()
	if err != nil {
		t.Fatal(err)
	}
	if least := session / 3; g.TTL < least {
		t.Errorf("TTL: got %v, want %v at least", g.TTL, least)
	}
	polltest.UntilNil(t, "the session ends", func() error {
		if there, _, err := raw.Exists(c.Grant.Ref); err != nil || there {
			return fmt.Errorf("its node is there, or %v", err)
		}
		return nil
	})
	if lasted := time.Since(sent); lasted < g.TTL {
		t.Errorf("the claim ended %v after its renewal was sent, and was granted %v", lasted, g.TTL)
	} else {
		t.Logf("granted %v, lasted %v", g.TTL, lasted)
	}
	victim.Start()
}

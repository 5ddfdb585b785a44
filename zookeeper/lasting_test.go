package zookeeper_test

import (
	"context"
	"errors"
	"io"
	"log"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

// A user is a backend with its own identity, like a separate process.
type user struct {
	driver.Backend
	t   *testing.T
	ids *driver.Identity
}

func newUser(t *testing.T, addrs ...string) user {
	t.Helper()
	u := user{connect(t, addrs...), t, driver.NewIdentity("t")}
	t.Cleanup(func() { u.Close() })
	return u
}

func (u user) mutex(key string, ttl time.Duration) driver.Claim {
	return driver.Claim{Key: key, ID: u.ids.Next(), Weight: 1, Capacity: 1, TTL: ttl, Queue: true}
}

// take acquires c, which must be granted at once, and returns it with its grant.
func (u user) take(c driver.Claim) driver.Claim {
	u.t.Helper()
	g, err := u.Acquire(u.t.Context(), c)
	if err != nil {
		u.t.Fatalf("Acquire of %q: got %v, want a grant", c.Key, err)
	}
	c.Grant = g
	return c
}

// refuse tries to acquire c, checks that the key is held, and returns the error.
func (u user) refuse(c driver.Claim) *driver.HeldError {
	u.t.Helper()
	g, err := u.Acquire(u.t.Context(), c)
	var held *driver.HeldError
	if !errors.As(err, &held) {
		u.t.Fatalf("Acquire of %q, which is held: got %+v, %v, want a *HeldError", c.Key, g, err)
	}
	return held
}

// await waits for c as pawl.Client does, and returns it with its grant.
func (u user) await(ctx context.Context, c driver.Claim) driver.Claim {
	u.t.Helper()
	for {
		g, err := u.Acquire(ctx, c)
		var held *driver.HeldError
		switch {
		case err == nil:
			c.Grant = g
			return c
		case ctx.Err() != nil:
			u.t.Fatalf("%q: not granted in time: %v", c.Key, err)
		case errors.As(err, &held):
			bounded, cancel := context.WithTimeout(ctx, c.TTL/3)
			u.Wait(bounded, c, held)
			cancel()
		case disconnected(err):
			time.Sleep(20 * time.Millisecond)
		default:
			u.t.Fatalf("Acquire of %q: %v", c.Key, err)
		}
	}
}

// lost checks that the first response to a renewal of c is ErrLost.
func (u user) lost(c driver.Claim) {
	u.t.Helper()
	err := firstAnswer(u.t, func() error {
		_, err := u.Renew(u.t.Context(), c)
		return err
	})
	if !errors.Is(err, driver.ErrLost) {
		u.t.Fatalf("Renew: got %v, want ErrLost", err)
	}
}

// rawClient returns a plain ZooKeeper client, which sees the nodes as other programs do.
func rawClient(t *testing.T, addrs ...string) *zk.Conn {
	t.Helper()
	conn, events, err := zk.Connect(addrs, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for range events {
		}
	}()
	t.Cleanup(conn.Close)
	return conn
}

// A key's node is a container node, which the server deletes when it is empty. The notice of a forced
// release and the key's token floor must survive that.
func TestNoticesAndFloorsSurviveTheDeletionOfAKeysNode(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw := rawClient(t, addr)
	dropped := func(key string) {
		t.Helper()
		polltest.UntilNil(t, "the server drops the empty node of "+key, func() error {
			there, _, err := raw.Exists(zookeeper.RootOf(t) + "/" + key)
			if err == nil && there {
				err = errors.New("it is there")
			}
			return err
		})
	}
	a, b := newUser(t, addr), newUser(t, addr)

	forced := a.take(a.mutex("forced", long))
	if err := b.Revoke(t.Context(), "forced", forced.ID, driver.Notice{Force: true, By: "ops", Why: "stuck"}); err != nil {
		t.Fatal(err)
	}
	dropped("forced")
	for range 2 {
		_, renewed := a.Renew(t.Context(), forced)
		_, acquired := a.Acquire(t.Context(), forced)
		for what, err := range map[string]error{"Renew": renewed, "Acquire": acquired, "Release": a.Release(t.Context(), forced)} {
			var lost *driver.LostError
			if !errors.As(err, &lost) || lost.Reason != driver.Forced || lost.Notice == nil || lost.Notice.By != "ops" || lost.Notice.Why != "stuck" {
				t.Errorf("%s of a claim that was ended by force: got %v, want that ops forced it", what, err)
			}
		}
		b.Release(t.Context(), b.take(b.mutex("forced", long))) // creates the key's node again
		dropped("forced")
	}
	if st, err := b.Inspect(t.Context(), "forced", driver.Query{Limit: 1}); err != nil || len(st.Notices) != 1 {
		t.Errorf("Inspect: got %+v, %v, want the notice", st, err)
	}

	lifted := a.take(a.mutex("lifted", long))
	lifted.Floor = lifted.Grant.Token + 1<<40
	if _, err := a.Renew(t.Context(), lifted); err != nil {
		t.Fatal(err)
	}
	a.Release(t.Context(), lifted)
	last := lifted.Floor
	for range 2 {
		dropped("lifted")
		next := b.take(b.mutex("lifted", long))
		if next.Grant.Token <= last {
			t.Errorf("token after the floor %d, the node of the key dropped since: got %d, want more", last, next.Grant.Token)
		}
		last = next.Grant.Token
		b.Release(t.Context(), next)
	}

	a.Release(t.Context(), a.take(a.mutex("plain", long)))
	if names, _, err := raw.Children(zookeeper.RootOf(t) + "/%kept"); err != nil || len(names) != 2 {
		t.Errorf("what is remembered: got %q, %v, want the two that have to be", names, err)
	}
	for holder, err := range a.List(t.Context(), "") {
		t.Errorf("List: got %+v, %v, want nobody", holder, err)
	}
}

// A dead process blocks the waiters only for its TTL, not for its longer session timeout. If it comes
// back, it must find its claim lost.
func TestClaimsOfADeadProcessExpireWithTheirTTL(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	proxy := testserver.StartProxy(t, addr)
	dead, alive := newUser(t, proxy.Addr), newUser(t, addr)
	const ttl = shortTTL
	held := dead.take(dead.mutex("k", ttl))
	dead.refuse(dead.mutex("k", ttl)) // the dead process also has a waiter, ahead of the live one
	waits := alive.mutex("k", ttl)
	alive.refuse(waits)
	sent := time.Now()
	g, err := dead.Renew(t.Context(), held)
	if err != nil {
		t.Fatal(err)
	}
	proxy.Blackhole()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute) // shorter than the session timeout
	defer cancel()
	next := alive.await(ctx, waits)
	if since := time.Since(sent); since < g.TTL {
		t.Errorf("the next was granted %v after the holder's last renewal was sent, want %v at least", since, g.TTL)
	}
	if next.Grant.Token <= held.Grant.Token {
		t.Errorf("token of the next: got %d, want more than %d", next.Grant.Token, held.Grant.Token)
	}
	next.TTL = long
	next = alive.take(next)
	proxy.Cut() // or the connect request of a connection that it gave up could take the session from its new one
	proxy.Heal()
	dead.lost(held)
	if _, err := alive.Renew(t.Context(), next); err != nil {
		t.Errorf("Renew of the next: %v", err)
	}
	dead.refuse(dead.mutex("k", ttl)) // the same process can make a new claim
}

// A waiter may delete a holder's node only if the node's version has not changed for a whole TTL.
func TestAWaiterDoesNotExpireAHolderThatRenews(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	a, b := newUser(t, addr), newUser(t, addr)
	const ttl = shortTTL
	held := a.take(a.mutex("k", ttl))
	waits := b.mutex("k", long)
	h := b.refuse(waits)
	ctx, cancel := context.WithTimeout(t.Context(), 5*ttl/4)
	defer cancel()
	woken := make(chan error, 1)
	go func() { woken <- b.Wait(ctx, waits, h) }()
	for ctx.Err() == nil {
		if _, err := a.Renew(t.Context(), held); err != nil {
			t.Fatalf("Renew in time: %v", err)
		}
		select {
		case err := <-woken:
			if ctx.Err() == nil {
				t.Fatalf("Wait while the holder renews: returned %v, want that it waits", err)
			}
		case <-time.After(ttl / 6):
		}
	}
}

// A second process renews a holder's claim, and repeats a waiter's request. Both claims must move to
// its session, keep their order in the queue, and survive the loss of the first process.
func TestClaimsMoveToTheSessionThatRenewsThem(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw := rawClient(t, addr)
	proxy := testserver.StartProxy(t, addr)
	a, b := newUser(t, proxy.Addr), newUser(t, addr)
	const ttl = shortTTL
	first := a.take(a.mutex("k", ttl))
	second, third := a.mutex("k", long), b.mutex("k", long)
	a.refuse(second)
	b.refuse(third)
	before, _, err := raw.Children(zookeeper.RootOf(t) + "/k")
	if err != nil {
		t.Fatal(err)
	}
	first.TTL = long // the test needs only the original TTL to pass
	g, err := b.Renew(t.Context(), first)
	if err != nil || g.Token != first.Grant.Token {
		t.Fatalf("Renew by another process: got %+v, %v, want the same token, %d", g, err, first.Grant.Token)
	}
	b.refuse(second)
	after, _, err := raw.Children(zookeeper.RootOf(t) + "/k")
	if err != nil || len(after) != len(before) {
		t.Fatalf("nodes: got %q, %v, before it was %q", after, err, before)
	}
	owners := make(map[int64]bool)
	for _, name := range after {
		_, st, err := raw.Get(zookeeper.RootOf(t) + "/k/" + name)
		if err != nil {
			t.Fatal(err)
		}
		owners[st.EphemeralOwner] = true
		if !strings.Contains(strings.Join(before, " "), "-lock-"+name[len(name)-10:]) {
			t.Errorf("the node %s has no sequence number of before: %q", name, before)
		}
	}
	if len(owners) != 1 {
		t.Errorf("the claims belong to %d sessions, want that of the process which asked last", len(owners))
	}
	proxy.Blackhole() // so the first process's timers can't delete any node
	time.Sleep(ttl + ttl/4)
	if _, err := b.Renew(t.Context(), first); err != nil {
		t.Fatalf("Renew of a claim that has gone over: %v", err)
	}
	b.refuse(third)
	if err := b.Release(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	b.refuse(third)
	got := b.take(second)
	if got.Grant.Token <= first.Grant.Token {
		t.Errorf("token of the second: got %d, want more than %d", got.Grant.Token, first.Grant.Token)
	}
	b.Release(t.Context(), got)
	if last := b.take(third); last.Grant.Token <= got.Grant.Token {
		t.Errorf("token of the third: got %d, want more than %d", last.Grant.Token, got.Grant.Token)
	}
}

// An attempt whose deadline has passed must not delete its node, because another attempt for the same
// claim may have been granted with it.
func TestALateAttemptUndoesNoOther(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	proxy := testserver.StartProxy(t, addr)
	a, b := newUser(t, addr), newUser(t, proxy.Addr)
	for range 5 {
		held, waits := a.take(a.mutex("k", long)), b.mutex("k", long)
		b.refuse(waits)
		if err := a.Release(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		proxy.Hold(testserver.Requests, 200*time.Millisecond)
		late := make(chan error, 1)
		go func(c driver.Claim) {
			defer cancel()
			_, err := b.Acquire(ctx, c)
			late <- err
		}(waits)
		waits = b.take(waits)
		if err := <-late; err == nil || errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrLost) {
			t.Errorf("Acquire after its deadline: got %v, want an error that leaves the outcome open", err)
		}
		if _, err := b.Renew(t.Context(), waits); err != nil {
			t.Errorf("Renew of what the other attempt was granted: %v", err)
		}
		if err := b.Release(t.Context(), waits); err != nil {
			t.Error(err)
		}
	}
}

package etcd

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testserver"
)

// The claim ahead goes after the line was read and before the watch has begun: the
// watch tells of it all the same.
func TestAWatchBeginsWhereTheReadEnded(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	client := dial(t, server.Addr)
	b, ids := New(client, nil).(*backend), driver.NewIdentity("t")
	var line []driver.Claim
	for range 3 {
		c := driver.Claim{Key: "k", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: 20 * time.Second, Queue: true}
		c.Grant, _ = b.Acquire(t.Context(), c) // the first is granted, the others refused
		line = append(line, c)
	}
	for i, waits := range line[1:] { // behind a holder, and behind one that waits
		l, err := b.read(t.Context(), "k", waits.ID)
		if err != nil || len(l.entries) != 3-i {
			t.Fatalf("got %+v, %v, want %d claims", l, err, 3-i)
		}
		if err := b.Release(t.Context(), line[i]); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := b.watch(ctx, l, l.index(waits.ID)); err != nil {
			t.Errorf("watch of number %d, with the one ahead gone: %v", i+1, err)
		}
	}
}

// A release wakes the next in the queue. Arrivals, renewals and grants wake nobody.
func TestAReleaseWakesTheNextAlone(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	client := dial(t, server.Addr)
	b, ids := New(client, nil).(*backend), driver.NewIdentity("t")
	const claims = 6
	var line []driver.Claim
	woken := make(chan int, claims)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for i := range claims {
		c := driver.Claim{Key: "k", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: 20 * time.Second, Queue: true}
		c.Grant, _ = b.Acquire(t.Context(), c)
		line = append(line, c)
		if i == 0 {
			continue
		}
		l, err := b.read(t.Context(), "k", c.ID)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			if b.watch(ctx, l, l.index(c.ID)) == nil {
				woken <- i
			}
		}()
	}
	var err error
	if line[0].Grant, err = b.Renew(t.Context(), line[0]); err != nil {
		t.Fatal(err)
	}
	select {
	case i := <-woken:
		t.Fatalf("number %d was woken by the arrival of those behind it, or a renewal", i)
	case <-time.After(300 * time.Millisecond):
	}
	if err := b.Release(t.Context(), line[0]); err != nil {
		t.Fatal(err)
	}
	select {
	case i := <-woken:
		if i != 1 {
			t.Errorf("number %d was woken, want number 1", i)
		}
	case <-ctx.Done():
		t.Fatal("nobody was woken")
	}
	if _, err := b.Acquire(t.Context(), line[1]); err != nil {
		t.Fatal(err)
	}
	select {
	case i := <-woken:
		t.Errorf("number %d was woken too, by the release or by the next grant", i)
	case <-time.After(300 * time.Millisecond):
	}
}

// An Acquire has read the line and is slow to go on. Meanwhile another of the same
// claim is granted, and ended by force or released: the slow one is not granted
// after that.
func TestASlowDuplicateIsNotGrantedAfterTheEnd(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	client := dial(t, server.Addr)
	slow, ids := New(client, nil).(*backend), driver.NewIdentity("t")
	quick := slow
	for _, how := range []string{"forced elsewhere", "released"} {
		c := driver.Claim{Key: how, ID: ids.Next(), Weight: 1, Capacity: 1, TTL: 20 * time.Second}
		l, err := slow.read(t.Context(), c.Key, c.ID)
		if err != nil {
			t.Fatal(err)
		}
		if how == "forced elsewhere" {
			quick = New(client, nil).(*backend) // another process: nothing is remembered here
		}
		granted := c
		if granted.Grant, err = quick.Acquire(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		if how == "forced elsewhere" {
			err = quick.Revoke(t.Context(), c.Key, c.ID, driver.Notice{Force: true, By: "ops"})
		} else {
			err = slow.Release(t.Context(), granted)
		}
		if err != nil {
			t.Fatal(err)
		}
		a := &attempt{backend: slow, claim: c, id: leaseID(c.Key, c.ID), key: slow.names.claim(c.Key, c.ID)}
		if g, err := a.take(t.Context(), l); err == nil {
			t.Errorf("%s: the slow one got %+v, want none", how, g)
		}
	}
}

// A reader tries to join other readers. One of them renews each time the new reader has
// read the queue. So the new reader reads it again, but does not lose its turn.
func TestRenewalsKeepNobodyOut(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	ids := driver.NewIdentity("t")
	reader := func() driver.Claim {
		return driver.Claim{Key: "k", ID: ids.Next(), Weight: 1, Capacity: driver.Unlimited, TTL: 20 * time.Second}
	}
	others, first := New(dial(t, server.Addr), nil), reader()
	var err error
	if first.Grant, err = others.Acquire(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	client := dialWith(t, server.Addr, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if lease, ok := req.(*pb.LeaseGrantRequest); ok && lease.ID != 0 { // between the look and the claim
				if _, err := others.Renew(ctx, first); err != nil {
					return err
				}
			}
			return invoke(ctx, method, req, reply, conn, opts...)
		}))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := New(client, nil).Acquire(ctx, reader()); err != nil {
		t.Errorf("Acquire: got %v, want a grant", err)
	}
}

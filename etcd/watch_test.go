package etcd

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawlock/pawl/driver"
)

// queue returns a holder, and n claims that wait behind it.
func (r *rig) queue(n int) []driver.Claim {
	line := []driver.Claim{r.take(r.claim("k"))}
	for place := 1; place <= n; place++ {
		line = append(line, r.refuse(r.claim("k"), place))
	}
	return line
}

// The claim ahead is released after the queue was read, and before the watch starts. The watch must
// still report it.
func TestAWatchBeginsWhereTheReadEnded(t *testing.T) {
	r := newRig(t)
	line := r.queue(2)
	for i, waits := range line[1:] { // first behind a holder, then behind a waiter
		l, err := r.read(t.Context(), "k", waits.ID)
		if err != nil || len(l.entries) != 3-i {
			t.Fatalf("got %+v, %v, want %d claims", l, err, 3-i)
		}
		r.release(line[i])
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := r.watch(ctx, l, l.index(waits.ID)); err != nil {
			t.Errorf("watch of number %d, with the one ahead gone: %v", i+1, err)
		}
	}
}

// A release wakes only the next waiter. New waiters, renewals and grants wake none.
func TestAReleaseWakesTheNextAlone(t *testing.T) {
	r := newRig(t)
	line := r.queue(5)
	woken := make(chan int, len(line))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i := 1; i < len(line); i++ {
		l, err := r.read(t.Context(), "k", line[i].ID)
		r.must(err)
		go func() {
			if r.watch(ctx, l, l.index(line[i].ID)) == nil {
				woken <- i
			}
		}()
	}
	r.refuse(r.claim("k"), len(line))
	line[0] = r.renewed(line[0])
	select {
	case i := <-woken:
		t.Fatalf("number %d was woken by the arrival of those behind it, or a renewal", i)
	case <-time.After(300 * time.Millisecond):
	}
	r.release(line[0])
	select {
	case i := <-woken:
		if i != 1 {
			t.Errorf("number %d was woken, want number 1", i)
		}
	case <-ctx.Done():
		t.Fatal("nobody was woken")
	}
	r.take(line[1])
	select {
	case i := <-woken:
		t.Errorf("number %d was woken too, by the release or by the next grant", i)
	case <-time.After(300 * time.Millisecond):
	}
}

// An Acquire pauses after it has read the queue. Meanwhile a duplicate for the same claim is granted,
// and then released or forced out. The paused Acquire must not be granted after that.
func TestASlowDuplicateIsNotGrantedAfterTheEnd(t *testing.T) {
	slow := func(r *rig, meanwhile func(driver.Claim)) {
		c := r.try("k")
		l, err := r.read(r.t.Context(), c.Key, c.ID)
		r.must(err)
		meanwhile(c)
		a := r.attempt(c)
		if g, err := a.take(r.t.Context(), l); err == nil {
			r.t.Errorf("the slow one got %+v, want none", g)
		}
	}
	cases(t, map[string]func(r, o *rig){
		"forced elsewhere": func(r, o *rig) {
			slow(r, func(c driver.Claim) {
				r.must(o.Revoke(r.t.Context(), c.Key, o.take(c).ID, driver.Notice{Force: true, By: "ops"}))
			})
		},
		"released": func(r, _ *rig) { slow(r, func(c driver.Claim) { r.release(r.take(c)) }) },
	})
}

// A reader tries to join another reader, which renews each time the new reader has read the queue. The
// new reader has to read the queue again, but must still be granted.
func TestRenewalsKeepNobodyOut(t *testing.T) {
	r := newRig(t)
	o := r.other()
	first := o.take(reader(o.try("k")))
	r.intercept(func(ctx context.Context, req, _ any, send func() error) error {
		if _, ok := req.(*pb.LeaseGrantRequest); ok { // between the read of the queue and the write of the claim
			first = o.renewed(first)
		}
		return send()
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := r.Acquire(ctx, reader(r.try("k"))); err != nil {
		t.Errorf("Acquire: got %v, want a grant", err)
	}
}

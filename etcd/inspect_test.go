package etcd

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

func TestInspectRequestsTheTTLsConcurrently(t *testing.T) {
	r := newRig(t)
	for range concurrentLookups + 1 {
		r.take(reader(r.claim("k")))
	}
	var lookups atomic.Int32
	overlap, seen := context.WithTimeout(t.Context(), time.Minute)
	defer seen()
	r.intercept(func(_ context.Context, req, _ any, send func() error) error {
		if _, ok := req.(*pb.LeaseTimeToLiveRequest); ok {
			if lookups.Add(1) == 2 {
				seen()
			}
			<-overlap.Done()
		}
		return send()
	})
	state, err := r.Inspect(t.Context(), "k", driver.Query{Limit: 100})
	if err != nil || overlap.Err() != context.Canceled {
		t.Fatalf("got %v and %v, want a second request before the first response", err, overlap.Err())
	}
	if last := state.Holders[concurrentLookups]; last.Left <= 0 {
		t.Errorf("got %+v, want its remaining time", last)
	}
}

func TestListRequestsTheTTLsConcurrentlyAndDelaysNoRenewal(t *testing.T) {
	r := newRig(t)
	var held driver.Claim
	for i := range concurrentLookups + 1 {
		held = r.take(r.claim(strconv.Itoa(i)))
	}
	var lookups atomic.Int32
	stalled, resume := context.WithCancel(t.Context())
	defer resume()
	r.intercept(func(_ context.Context, req, _ any, send func() error) error {
		if _, ok := req.(*pb.LeaseTimeToLiveRequest); ok {
			lookups.Add(1)
			<-stalled.Done()
		}
		return send()
	})
	listed := make(chan int, 1)
	go func() {
		n := 0
		for h, err := range r.List(t.Context(), "") {
			if err == nil && h.Left > 0 {
				n++
			}
		}
		listed <- n
	}()

	polltest.Until(t, "the limit of lookups is in flight", func() bool { return lookups.Load() >= concurrentLookups })
	r.renewed(held)
	if got := lookups.Load(); got != concurrentLookups {
		t.Errorf("got %d lookups in flight, want %d", got, concurrentLookups)
	}
	resume()
	if got := <-listed; got != concurrentLookups+1 {
		t.Errorf("got %d holders with a TTL, want %d", got, concurrentLookups+1)
	}
}

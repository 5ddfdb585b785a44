package etcd

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawlock/pawl/driver"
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

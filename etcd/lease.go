package etcd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/pawlock/pawl/internal/recent"
)

// named makes sure that the lease id exists, and restarts its time. It returns how long
// the lease lasts, and whether it existed before. So it finds a lease of an attempt whose
// answer was lost.
func (b *backend) named(ctx context.Context, id clientv3.LeaseID, seconds int64) (ttl time.Duration, there bool, err error) {
	_, ttl, err = b.grant(ctx, id, seconds)
	if errors.Is(err, rpctypes.ErrLeaseExist) {
		ttl, err = b.keepAlive(ctx, id)
		return ttl, true, err
	}
	return ttl, false, err
}

// grant makes a lease, and returns how long it lasts: whole seconds, and no less than
// the server's minimum. With NoLease it draws the ID, so a repeated request makes no second lease.
func (b *backend) grant(ctx context.Context, id clientv3.LeaseID, seconds int64) (clientv3.LeaseID, time.Duration, error) {
	drawn := id == clientv3.NoLease
	if drawn {
		id = drawLease()
	}
	resp, err := ask(ctx, b, func(ctx context.Context, c connection) (*pb.LeaseGrantResponse, error) {
		resp, err := c.leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(id), TTL: seconds})
		return resp, rpctypes.Error(err)
	})
	switch {
	case drawn && errors.Is(err, rpctypes.ErrLeaseExist):
		return id, time.Duration(seconds) * time.Second, nil
	case err != nil:
		return 0, 0, err
	}
	return id, time.Duration(resp.TTL) * time.Second, nil
}

func drawLease() clientv3.LeaseID { return clientv3.LeaseID(max(rand.Int64(), 1)) }

// keepAlive begins the time of a lease anew. The client's KeepAliveOnce won't do:
// it asks on and on without a pause while no server answers.
func (b *backend) keepAlive(ctx context.Context, id clientv3.LeaseID) (time.Duration, error) {
	return ask(ctx, b, func(ctx context.Context, c connection) (time.Duration, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel() // ends the stream
		stream, err := c.leases.LeaseKeepAlive(clientv3.WithRequireLeader(ctx))
		if err != nil {
			return 0, rpctypes.Error(err)
		}
		if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
			return 0, rpctypes.Error(err)
		}
		resp, err := stream.Recv()
		switch {
		case err != nil:
			return 0, rpctypes.Error(err)
		case resp.TTL <= 0:
			return 0, rpctypes.ErrLeaseNotFound
		}
		return time.Duration(resp.TTL) * time.Second, nil
	})
}

// revoke ends a lease and what hangs on it. It says nothing of a lease that has
// ended.
func (b *backend) revoke(ctx context.Context, id clientv3.LeaseID) error {
	_, err := ask(ctx, b, func(ctx context.Context, c connection) (*pb.LeaseRevokeResponse, error) {
		resp, err := c.leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: int64(id)}, grpc.WaitForReady(true))
		return resp, clientv3.ContextError(ctx, err)
	})
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return nil
	}
	return err
}

// tidy ends a lease that nobody needs. If it can't the lease ends by itself, with
// nothing on it that is in anyone's way.
func (b *backend) tidy(ctx context.Context, id clientv3.LeaseID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.tidyTime)
	defer cancel()
	_ = b.revoke(ctx, id)
}

// discard is tidy in the background. Close waits for it.
func (b *backend) discard(ctx context.Context, id clientv3.LeaseID) (done <-chan struct{}) {
	over := make(chan struct{})
	b.discarding.RLock()
	go func() {
		defer b.discarding.RUnlock()
		b.tidy(ctx, id)
		close(over)
	}()
	return over
}

// dispose ends the lease of a claim that was deleted. It waits only for a quick answer, so that
// the caller still hears in time of the deletion.
func (b *backend) dispose(ctx context.Context, id clientv3.LeaseID) {
	select {
	case <-b.discard(ctx, id):
	case <-time.After(b.share(ctx, 0)):
	}
}

// A ref is what a grant remembers: the lease of the claim, and the TTL that it
// was made for.
type ref struct {
	lease   clientv3.LeaseID
	seconds int64
}

func (r ref) String() string { return fmt.Sprintf("%x/%d", int64(r.lease), r.seconds) }

// parseRef returns the zero value for what it can't read.
func parseRef(s string) ref {
	lease, seconds, _ := strings.Cut(s, "/")
	id, err := strconv.ParseInt(lease, 16, 64)
	if err != nil {
		return ref{}
	}
	n, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return ref{}
	}
	return ref{clientv3.LeaseID(id), n}
}

// A memo remembers something for the last few claims, by their leaseID.
type memo[V any] struct {
	mu     sync.Mutex
	recent recent.Map[clientv3.LeaseID, V] // guarded by mu
}

// set remembers v, and reports whether id was known.
func (m *memo[V]) set(id clientv3.LeaseID, v V) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, known := m.recent.Get(id)
	m.recent.Set(id, v)
	return known
}

// change lets f change the value of id, and returns the result.
func (m *memo[V]) change(id clientv3.LeaseID, f func(*V)) V {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, _ := m.recent.Get(id)
	f(&v)
	m.recent.Set(id, v)
	return v
}

func (m *memo[V]) get(id clientv3.LeaseID) (V, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.recent.Get(id)
}

// A leaseSet remembers the last few claims that were added, by their leases.
type leaseSet struct{ memo[struct{}] }

// add remembers id, and reports whether it was known.
func (s *leaseSet) add(id clientv3.LeaseID) bool { return s.set(id, struct{}{}) }

func (s *leaseSet) has(id clientv3.LeaseID) bool {
	_, known := s.get(id)
	return known
}

package etcd

import (
	"context"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/recent"
)

// places remember at which revisions the claims of a backend have joined their queues.
type places struct {
	mu      sync.Mutex
	byClaim recent.Map[clientv3.LeaseID, int64] // by the leaseID of the claim; guarded by mu
}

func (p *places) set(claim clientv3.LeaseID, revision int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byClaim.Set(claim, revision)
}

func (p *places) get(claim clientv3.LeaseID) (int64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byClaim.Get(claim)
}

// readAhead is read without the claims behind c, if c still waits in its place. They can't hold,
// and when it is the turn of c they are nearly the whole queue.
func (b *backend) readAhead(ctx context.Context, c driver.Claim) (*line, error) {
	if place, ok := b.places.get(leaseID(c.Key, c.ID)); ok {
		resp, err := b.query(ctx, b.lineOps(c.Key, c.ID, clientv3.WithMaxCreateRev(place))...)
		if err != nil {
			return nil, err
		}
		l := b.lineOf(c.Key, c.ID, resp)
		if own := l.find(c.ID); own != nil && !own.Held {
			return l, nil
		}
	}
	return b.read(ctx, c.Key, c.ID)
}

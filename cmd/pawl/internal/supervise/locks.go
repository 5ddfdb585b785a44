package supervise

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
)

// Locks are the locks of one command. If one of them is lost, all are lost.
type Locks struct {
	pawl.MultiLease // the first is the one that events name
	Store           driver.Backend
	StoreName       string // without password
	TTL             time.Duration
}

func (ls *Locks) first() *pawl.Lease { return ls.MultiLease[0] }

// weakest returns the lease that was lost, or else that which ends first.
func (ls *Locks) weakest() *pawl.Lease {
	weakest := ls.first()
	for _, l := range ls.MultiLease {
		switch {
		case lostReason(l) != nil:
			return l
		case l.Deadline().Before(weakest.Deadline()):
			weakest = l
		}
	}
	return weakest
}

// Deadline returns when the first of the leases ends, unless it is renewed.
func (ls *Locks) Deadline() time.Time { return ls.weakest().Deadline() }

// Renew restarts the TTL of each lock, at the same time. Its error wraps
// pawl.ErrLost if one of them is lost.
func (ls *Locks) Renew(ctx context.Context) error {
	failed := make([]error, len(ls.MultiLease))
	var renewals sync.WaitGroup
	for i, l := range ls.MultiLease {
		renewals.Go(func() { failed[i] = l.Renew(ctx) })
	}
	renewals.Wait()
	return errors.Join(failed...)
}

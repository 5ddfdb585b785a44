package etcd

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// Release implements driver.Backend. It deletes the key of the claim, which no other
// claim ever has, and then ends the lease. It ends the lease even if there is no key.
// Then a late request of the claim fails, because the key that it writes needs that
// lease. A spare goes to the next claim instead: no late request names it.
func (b *backend) Release(ctx context.Context, c driver.Claim) error {
	id := leaseID(c.Key, c.ID)
	b.over.add(id)
	err := b.release(ctx, c, id)
	if s := b.spares.unanswered(id); s != nil {
		if err := b.revoke(ctx, s.lease); err != nil {
			return err
		}
	}
	return err
}

// release ends the claim c, whose first lease is id.
func (b *backend) release(ctx context.Context, c driver.Claim, id clientv3.LeaseID) error {
	silent := false // a change of ours had no answer, and may have been made
	if lease := parseRef(c.Grant.Ref).lease; lease != clientv3.NoLease && c.Grant.Token != 0 && c.Keep <= 0 {
		// Mostly the key still hangs on the lease of the grant, and need not be read.
		key := b.names.claim(c.Key, c.ID)
		_, err := b.write(ctx, []clientv3.Cmp{clientv3.Compare(clientv3.LeaseValue(key), "=", lease)}, clientv3.OpDelete(key))
		if err == nil && !b.spares.takeBack(id, lease, c.Grant.Token) {
			b.dispose(ctx, lease)
		}
		if !errors.Is(err, errChanged) {
			return err
		}
		silent = errors.Is(err, errSilent)
	}
	for {
		l, err := b.readOwn(ctx, c)
		if err != nil {
			return err
		}
		own := l.find(c.ID)
		switch {
		case own == nil:
			if err := b.revoke(ctx, id); err != nil {
				return err
			}
			if c.Grant.Token == 0 || silent && (l.notice == nil || !l.notice.Force) {
				return nil // never granted, or deleted by us just now
			}
			return l.lost(c.ID, driver.Expired)
		case own.Kept:
			return nil
		case own.Held && c.Keep > 0:
			rec := own.record
			rec.Kept = true
			_, _, err = b.move(ctx, own, rec, seconds(c.Keep))
		default:
			err = b.remove(ctx, own)
		}
		if !errors.Is(err, errChanged) {
			return err
		}
		silent = silent || errors.Is(err, errSilent)
	}
}

// remove deletes an entry as it was read, with other changes at the same time,
// and ends its lease.
func (b *backend) remove(ctx context.Context, own *entry, more ...clientv3.Op) error {
	_, err := b.write(ctx, []clientv3.Cmp{unmodified(own)}, append(more, clientv3.OpDelete(own.key))...)
	if err != nil {
		return err
	}
	if !own.foreign { // theirs may bear more than this key
		b.dispose(ctx, own.lease)
	}
	return nil
}

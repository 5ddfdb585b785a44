package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// Revoke implements driver.Backend. It stores the notice in a separate key with its own etcd lease,
// so that the notice outlives the claim. A holder from a program other than pawl can only be
// released by force, and gets no notice.
func (b *backend) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	r := revocation{backend: b, key: key, notice: notice{ID: id, Force: n.Force, By: n.By, Why: n.Why, At: time.Now().UnixMicro()}}
	return r.run(ctx)
}

// A revocation is one call of Revoke.
type revocation struct {
	*backend
	key           string
	notice        notice
	unconfirmed   []clientv3.LeaseID // the leases of this call's notices whose writes had an unknown outcome
	sentDeletion  bool               // this call has sent the deletion of another program's holder, which leaves no notice
	foreignCreate int64              // the revision that created that holder
}

func (r *revocation) run(ctx context.Context) error {
	for {
		unsure := len(r.unconfirmed) > 0
		switch err := r.step(ctx); {
		case errors.Is(err, errChanged):
			continue
		case unsure || r.sentDeletion: // a write may have been applied, so the error must not be a refusal
			return afterChange(err)
		default:
			return err
		}
	}
}

// step reads the queue, and revokes the claim if it holds. It returns errChanged if the queue must be
// read again.
func (r *revocation) step(ctx context.Context) error {
	l, err := r.read(ctx, r.key, r.notice.ID)
	if err != nil {
		return err
	}

	own := l.find(r.notice.ID)
	switch {
	case own == nil && slices.Contains(r.unconfirmed, l.noticeLease):
		return nil // our earlier write succeeded: only this call attaches a notice to that lease
	case own == nil && r.sentDeletion:
		return nil // the other program's holder is gone, which leaves no notice
	case r.sentDeletion && own.create != r.foreignCreate:
		return nil // our target is gone, and this is a newer lock: a concurrency.Session uses one ID for all its locks
	case own == nil || !own.Held:
		return l.lost(r.notice.ID, driver.Expired)
	case own.foreign && !r.notice.Force:
		return fmt.Errorf("%w: the holder is another program, which can't be asked to release the lock; only a forced release works", driver.ErrUnsupported)
	case own.foreign:
		r.sentDeletion = true
		r.foreignCreate = own.create
		_, err := r.write(ctx, []clientv3.Cmp{unmodified(own)}, clientv3.OpDelete(own.key)) // delete only the key: the other program may have more keys on that lease
		return err
	}
	return r.writeNotice(ctx, l, own)
}

// writeNotice stores the notice for own, a holder in l, if own is unchanged. For a forced release, the
// same transaction deletes own's key.
func (r *revocation) writeNotice(ctx context.Context, l *line, own *entry) error {
	b, key, n := r.backend, r.key, r.notice
	old, err := ask(ctx, b, func(ctx context.Context, c connection) (*clientv3.GetResponse, error) {
		return c.Get(ctx, b.names.notices(key), clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend))
	})
	if err != nil {
		return err
	}
	lease, _, err := b.createLease(ctx, clientv3.NoLease, seconds(max(driver.Linger, own.maxLifetime())))
	if err != nil {
		return err
	}
	value, err := json.Marshal(n)
	if err != nil {
		return err
	}

	mine := b.names.notice(key, n.ID)
	then := []clientv3.Op{clientv3.OpPut(mine, string(value), clientv3.WithLease(lease))}
	if n.Force {
		then = append(then, clientv3.OpDelete(own.key))
	}
	_, was, err := b.attach(ctx, mine, lease, []clientv3.Cmp{unmodified(own)}, then...)

	switch {
	case was == unknown:
		r.unconfirmed = append(r.unconfirmed, lease)
	case was == notApplied:
		b.endNotice(ctx, lease)
	case n.Force:
		b.endDeleted(ctx, own.lease)
	}
	if err != nil {
		return b.checkRefusal(ctx, err, mine, func(kvs []*mvccpb.KeyValue) bool { return len(kvs) > 0 && kvs[0].Lease == int64(lease) })
	}

	for _, kv := range r.obsoleteNotices(l, old.Kvs) {
		b.endNotice(ctx, clientv3.LeaseID(kv.Lease)) // this deletes the old notice too, unless the write above has replaced it
	}
	return nil
}

// obsoleteNotices returns those of old, the key's notices from newest to oldest, that are no longer
// kept: the one that ours has replaced, and those beyond the latest [driver.MaxNotices] whose holders have
// gone. etcd does not record whether a holder has heard a request, so each holder keeps its own.
func (r *revocation) obsoleteNotices(l *line, old []*mvccpb.KeyValue) (obsolete []*mvccpb.KeyValue) {
	ofHolders := make(map[string]bool)
	for _, e := range l.entries {
		ofHolders[r.names.notice(r.key, e.ID)] = e.Held && !e.Kept
	}

	mine := r.names.notice(r.key, r.notice.ID)
	spare := 0
	if r.notice.Force {
		spare++ // ours
	}
	for _, kv := range old {
		switch {
		case string(kv.Key) == mine:
			obsolete = append(obsolete, kv)
		case ofHolders[string(kv.Key)]:
		case kv.ModRevision > l.revision: // its holder may be too new for l
		case spare < driver.MaxNotices:
			spare++
		default:
			obsolete = append(obsolete, kv)
		}
	}
	return obsolete
}

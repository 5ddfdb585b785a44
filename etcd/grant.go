package etcd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/units"
)

// This file has each transaction that writes a holder. Its lines come from linearizable reads.
//
// The rule for a grant: a caller is told of it only on a lease that this call has made, and that no
// other call has asked for. Any other lease may end early, because its revocation may be under way,
// or because a frozen leader knows it. So arrive and take, which put the key on the claim's first
// lease, check [attempt.alone] after their write. Every other path first moves the key to a new
// lease: confirm, again, and a renewal.

// arrive takes a free lock without reading the line first, which saves one of three round
// trips. The claim holds if there is no other claim, no floor and no notice. Otherwise the
// same transaction reads the line.
func (a *attempt) arrive(ctx context.Context) (driver.Grant, error) {
	lease, ttl, err := a.lease(ctx)
	switch {
	case err != nil:
		return driver.Grant{}, err
	case !a.alone(), a.over.has(a.id):
		return driver.Grant{}, errChanged // read the line after all
	}
	rec := recordOf(a.claim)
	rec.Held = true
	lock, id := a.claim.Key, a.claim.ID
	a.put = true
	resp, err := a.writeOrRead(ctx,
		a.free(),
		[]clientv3.Op{clientv3.OpPut(a.key, rec.encode(), clientv3.WithLease(lease))},
		a.lineOps(lock, id),
	)
	a.holder = err == nil
	switch {
	case resp != nil && !resp.Succeeded:
		return a.next(ctx, a.lineOf(lock, id, resp)) // if an answer was lost, we may find ourselves there
	case err != nil:
		return driver.Grant{}, err
	case !a.alone():
		return driver.Grant{}, errChanged
	}
	return grantOf(rec, uint64(resp.Header.Revision), lease, ttl, nil), nil
}

// free is true while the lock has no claim and no floor, and the claim has no notice.
func (a *attempt) free() []clientv3.Cmp {
	lock, id := a.claim.Key, a.claim.ID
	return []clientv3.Cmp{
		clientv3.Compare(clientv3.CreateRevision(a.names.line(lock)).WithPrefix(), "=", 0),
		clientv3.Compare(clientv3.CreateRevision(a.names.floor(lock)), "=", 0),
		clientv3.Compare(clientv3.CreateRevision(a.names.notice(lock, id)), "=", 0),
	}
}

// take has a claim granted that is not in the queue, on the condition that nobody else
// came since the line was read. Those who were there never become more, and a crowd of
// them that renews keeps nobody out.
func (a *attempt) take(ctx context.Context, l *line) (driver.Grant, error) {
	lease, ttl, err := a.lease(ctx)
	if err != nil {
		return driver.Grant{}, err
	}
	rec := recordOf(a.claim)
	rec.Held = true
	nobodyCame := clientv3.Compare(clientv3.CreateRevision(a.names.line(l.lock)).WithPrefix(), "<", l.revision+1)
	rec, still, then := a.granting(l, rec, lease, nobodyCame)
	if a.over.has(a.id) {
		return driver.Grant{}, l.lost(rec.ID, driver.Expired)
	}
	a.put = true
	resp, err := a.write(ctx, still, then...)
	a.holder = a.holder || err == nil
	switch {
	case err != nil:
		return driver.Grant{}, err
	case !a.alone():
		return driver.Grant{}, errChanged
	}
	return a.granted(l, rec, resp.Header.Revision, lease, ttl), nil
}

// confirm has a claim granted that is in the queue and has room. Nobody can come in
// ahead of it, and those ahead all hold and never become more: the only condition
// is that it is still in the queue itself.
func (a *attempt) confirm(ctx context.Context, l *line, own *entry) (driver.Grant, error) {
	lease, ttl, err := a.grant(ctx, clientv3.NoLease, seconds(a.claim.TTL)) // not the old one: see Renew
	if err != nil {
		return driver.Grant{}, err
	}
	rec := recordOf(a.claim)
	rec.Held = true
	rec, still, then := a.granting(l, rec, lease, unmodified(own))
	if a.over.has(a.id) {
		a.endEmpty(ctx, lease)
		return driver.Grant{}, l.lost(rec.ID, driver.Expired)
	}
	revision, err := a.replace(ctx, own, lease, still, then...)
	if err != nil {
		return driver.Grant{}, err
	}
	return a.granted(l, rec, revision, lease, ttl), nil
}

// granting returns the record of a new holder, and the transaction that writes it. The token is
// the revision of that write, unless a greater one was asked for. Tokens rise because the store
// orders the grants. A grant above its revision also raises the floor.
func (a *attempt) granting(l *line, rec record, lease clientv3.LeaseID, room clientv3.Cmp) (record, []clientv3.Cmp, []clientv3.Op) {
	least := l.floor
	if f := a.claim.Floor; f <= uint64(time.Now().Add(time.Second).UnixMicro()) {
		least = max(least, f)
	}
	var floor []clientv3.Op
	switch {
	case least > uint64(l.revision)+1:
		rec.Token = least
		floor = append(floor, a.putFloor(l.lock, least+1))
	case l.floorMod != 0:
		floor = append(floor, clientv3.OpDelete(a.names.floor(l.lock))) // the revision has passed it
	}
	return rec,
		[]clientv3.Cmp{room, a.unforced(l), clientv3.Compare(clientv3.ModRevision(a.names.floor(l.lock)), "=", l.floorMod)},
		append(floor, clientv3.OpPut(a.key, rec.encode(), clientv3.WithLease(lease)))
}

// granted returns the grant that was written at revision, after the read of l.
func (a *attempt) granted(l *line, rec record, revision int64, lease clientv3.LeaseID, ttl time.Duration) driver.Grant {
	a.mirror(l.lock).expect(revision, l)
	return grantOf(rec, cmp.Or(rec.Token, uint64(revision)), lease, ttl, nil)
}

// again repeats a grant, its TTL restarted.
func (a *attempt) again(ctx context.Context, l *line, own *entry) (driver.Grant, error) {
	rec, ask := own.record, seconds(a.claim.TTL)
	lease, ttl, err := a.move(ctx, own, rec, ask)
	if err != nil {
		return driver.Grant{}, err
	}
	rec.TTL = ask
	return units.Tell(grantOf(rec, own.token(), lease, ttl, l.notice), rec.units(), a.claim), nil
}

// move hangs an entry on a new lease.
func (b *backend) move(ctx context.Context, own *entry, rec record, seconds int64) (clientv3.LeaseID, time.Duration, error) {
	lease, ttl, err := b.grant(ctx, clientv3.NoLease, seconds)
	if err != nil {
		return 0, 0, err
	}
	rec.TTL = seconds
	return lease, ttl, b.rewrite(ctx, own, rec, lease)
}

// rewrite changes the record of an entry, and what lease it hangs on. Its token
// and its place in the queue stay.
func (b *backend) rewrite(ctx context.Context, own *entry, rec record, lease clientv3.LeaseID) (err error) {
	rec.Token = own.token()
	still, put := []clientv3.Cmp{unmodified(own)}, clientv3.OpPut(own.key, rec.encode(), clientv3.WithLease(lease))
	if lease == own.lease {
		_, err = b.write(ctx, still, put)
	} else {
		_, err = b.replace(ctx, own, lease, still, put)
	}
	return err
}

// replace makes a transaction that puts own on a new lease. Then it ends the lease that own does
// not hang on. If the outcome is unknown it ends neither, and the one too many ends by itself.
func (b *backend) replace(ctx context.Context, own *entry, lease clientv3.LeaseID, still []clientv3.Cmp, then ...clientv3.Op) (revision int64, err error) {
	revision, was, err := b.attach(ctx, own.key, lease, still, then...)
	switch was {
	case made:
		b.endEmpty(ctx, own.lease)
	case notMade:
		b.endEmpty(ctx, lease)
	}
	return revision, err
}

// unmodified is true while e stands in the queue as it was read.
func unmodified(e *entry) clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(e.key), "=", e.mod)
}

// unforced is true while nobody has ended the claim by force.
func (a *attempt) unforced(l *line) clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(a.names.notice(l.lock, a.claim.ID)), "=", l.noticeMod)
}

func (b *backend) putFloor(lock string, least uint64) clientv3.Op {
	return clientv3.OpPut(b.names.floor(lock), strconv.FormatUint(least, 10))
}

func grantOf(rec record, token uint64, lease clientv3.LeaseID, ttl time.Duration, n *driver.Notice) driver.Grant {
	return driver.Grant{
		Token: token, Block: 1, TTL: ttl, Holder: rec.ID,
		Ref: ref{lease, rec.TTL}.String(), Now: time.Now(), Notice: n,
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

package etcd

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// An attempt is one call of Acquire.
type attempt struct {
	*backend
	claim  driver.Claim
	id     clientv3.LeaseID // the end of its key
	key    string
	first  clientv3.LeaseID // the first lease, if it has asked for that
	ttl    time.Duration    // of that lease, 0 if no answer said so
	made   bool             // the answer said that the lease is new
	beaten bool             // others changed the line under our hands
	known  bool             // it was granted before
	put    bool             // it has sent a put that adds the claim to the line
}

func (b *backend) attempt(c driver.Claim) *attempt {
	return &attempt{backend: b, claim: c, id: leaseID(c.Key, c.ID), key: b.names.claim(c.Key, c.ID), known: c.Grant.Token != 0}
}

// Acquire implements driver.Backend. It reads the line and then asks for one
// change to it, on the condition that the line still says the same.
func (b *backend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if err := c.Validate(b.Traits()); err != nil {
		return driver.Grant{}, err
	}
	if err := driver.Late(ctx); err != nil {
		return driver.Grant{}, err
	}
	if c.Downgrade {
		c.Floor = 0
		return b.renewals.Do(ctx, c, b.renew)
	}
	a := b.attempt(c)
	if c.Queue && !a.known {
		defer b.attend(c.Key)()
		if a.mirror(c.Key).line(c.ID) == nil { // a claim in the mirror reads nothing
			leave, err := b.gate.Enter(ctx, c.Key)
			if err != nil {
				return driver.Grant{}, err
			}
			defer leave()
		}
	}
	if err := b.vet(ctx); err != nil { // behind the gate, so that not all of a crowd ask
		return driver.Grant{}, err
	}
	for {
		g, err := a.once(ctx)
		switch {
		case errors.Is(err, errChanged):
			a.beaten, a.ttl = true, 0 // the lease may be what has gone
			continue
		case err == nil && b.over.has(a.id):
			// It was released while this was under way, and the release came first.
			b.tidy(ctx, parseRef(g.Ref).lease)
			return driver.Grant{}, &driver.LostError{Reason: driver.Expired}
		case err != nil:
			err = a.failed(ctx, err)
		}
		return g, err
	}
}

// once reads the line and does the next thing. A new claim begins with arrive if it may wait.
func (a *attempt) once(ctx context.Context) (driver.Grant, error) {
	isNew := !a.asked.add(a.id)
	if m := a.mirror(a.claim.Key); m != nil && a.claim.Queue && !a.known && !a.beaten {
		return a.inCrowd(ctx, m, isNew && m.line(a.claim.ID) == nil)
	}
	plain := !a.known && a.claim.Floor == 0 && len(a.key) <= longKey
	if _, leased := a.firsts.get(a.id); plain && a.claim.Queue && !leased && a.first == clientv3.NoLease {
		return a.arrive(ctx)
	}
	l, err := a.readAhead(ctx, a.claim)
	if err != nil {
		return driver.Grant{}, err
	}
	return a.next(ctx, l)
}

// longKey is the longest key of etcd for arrive, which names it nine times. By
// default a request has at most 1.5 MiB, and the key of a lock can have 192 KiB. No other request
// names it more than six times.
const longKey = 128 << 10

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

// next does the one thing that l leaves to do.
func (a *attempt) next(ctx context.Context, l *line) (driver.Grant, error) {
	own := l.find(a.claim.ID)
	if a.made && own != nil && own.lease != a.first {
		a.dropLease(ctx) // another copy has put the key
	}
	switch {
	case a.over.has(a.id), l.notice != nil && l.notice.Force, own == nil && a.known, own != nil && own.Kept:
		return driver.Grant{}, l.lost(a.claim.ID, driver.Expired)
	case own != nil && own.Held:
		a.known = true
		return a.again(ctx, l, own)
	}
	switch err := l.room(a.claim); {
	case errors.Is(err, driver.ErrHeld) && own != nil:
		return driver.Grant{}, a.stay(ctx, l, own, err)
	case errors.Is(err, driver.ErrHeld) && a.claim.Queue:
		return a.queue(ctx, l)
	case err != nil:
		return driver.Grant{}, a.describe(ctx, l, err)
	case own != nil:
		return a.confirm(ctx, l, own)
	case a.claim.Queue && a.beaten:
		return a.queue(ctx, l) // where nobody can come between
	}
	return a.take(ctx, l)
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
	switch {
	case err != nil:
		return driver.Grant{}, err
	case !a.alone():
		return driver.Grant{}, errChanged
	}
	return a.granted(l, rec, resp.Header.Revision, lease, ttl), nil
}

// queue puts a claim at the end of the line. If that turns out to be a place with
// room it is granted at once.
func (a *attempt) queue(ctx context.Context, l *line) (driver.Grant, error) {
	lease, _, err := a.lease(ctx)
	if err != nil {
		return driver.Grant{}, err
	}
	a.put = true
	resp, err := a.write(ctx,
		[]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(a.key), "=", 0), a.unforced(l)},
		clientv3.OpPut(a.key, recordOf(a.claim).encode(), clientv3.WithLease(lease)),
		a.getLine(l.lock),
		clientv3.OpGet(a.names.floor(l.lock)),
	)
	if err != nil {
		return driver.Grant{}, err
	}
	l.revision = resp.Header.Revision
	l.setEntries(a.names, resp.Responses[1].GetResponseRange().Kvs)
	l.setFloor(resp.Responses[2].GetResponseRange().Kvs)
	own := l.find(a.claim.ID)
	a.places.set(a.id, own.create)
	if err := l.room(a.claim); err != nil {
		return driver.Grant{}, a.describe(ctx, l, err)
	}
	return a.confirm(ctx, l, own)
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
		a.discard(ctx, lease)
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
	return sized(grantOf(rec, own.token(), lease, ttl, l.notice), rec, a.claim), nil
}

// stay keeps the place of a claim that has no room, or gives it up if the claim
// does not queue any more. It returns refusal.
func (a *attempt) stay(ctx context.Context, l *line, own *entry, refusal error) error {
	if !a.claim.Queue {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.tidyTime)
		defer cancel()
		if err := a.revoke(ctx, own.lease); err != nil {
			return err
		}
		return a.describe(ctx, l, refusal)
	}
	lease, _, err := a.relet(ctx, own)
	if err != nil {
		return err
	}
	rec := own.record
	rec.Label, rec.Weight, rec.Capacity, rec.TTL = a.claim.Label, a.claim.Weight, a.claim.Capacity, seconds(a.claim.TTL)
	if rec != own.record {
		if err := a.rewrite(ctx, own, rec, lease); err != nil {
			return err
		}
	}
	return a.describe(ctx, l, refusal)
}

// relet begins the time of an entry's lease anew, or makes another where the TTL
// is to be another: that of a lease never changes.
func (a *attempt) relet(ctx context.Context, own *entry) (clientv3.LeaseID, time.Duration, error) {
	lease, ttl, err := a.backend.relet(ctx, own, seconds(a.claim.TTL))
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		err = errChanged // and the entry has ended with it
	}
	return lease, ttl, err
}

func (b *backend) relet(ctx context.Context, own *entry, seconds int64) (clientv3.LeaseID, time.Duration, error) {
	if own.TTL != seconds {
		return b.grant(ctx, clientv3.NoLease, seconds)
	}
	ttl, err := b.keepAlive(ctx, own.lease)
	return own.lease, ttl, err
}

// replace makes a transaction that puts own on a new lease. Then it ends the lease that own does
// not hang on. If the outcome is unknown it ends neither, and the one too many ends by itself.
func (b *backend) replace(ctx context.Context, own *entry, lease clientv3.LeaseID, still []clientv3.Cmp, then ...clientv3.Op) (revision int64, err error) {
	revision, was, err := b.attach(ctx, own.key, lease, still, then...)
	switch was {
	case made:
		b.discard(ctx, own.lease)
	case notMade:
		b.discard(ctx, lease)
	}
	return revision, err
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

// sized returns g, the grant of rec, as the answer to c. It tells its units if c has named more.
func sized(g driver.Grant, rec record, c driver.Claim) driver.Grant {
	if units := (driver.Claim{Weight: rec.Weight, Capacity: rec.Capacity}).Units(); units < c.Units() {
		g.Units = units
	}
	return g
}

// describe completes a refusal with what the line alone does not tell.
func (b *backend) describe(ctx context.Context, l *line, err error) error {
	var held *driver.HeldError
	if !errors.As(err, &held) {
		return err
	}
	if held.Place > 0 {
		held.Place += l.skipped
	}
	in := l.find(held.Holder.ID)
	if left := b.left(ctx, in); left >= 0 || in.foreign {
		held.Left = left
	}
	held.Holder.Left, held.Holder.Foreign, held.Holder.Age = held.Left, in.foreign, in.age(held.Now)
	return held
}

package zookeeper

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

// This file has each write that makes a holder, or restarts its TTL.

// confirm makes the claim of e a holder, unless another was faster. It brings l.stat up to date.
func (b *backend) confirm(l *line, e *entry, c driver.Claim) (driver.Grant, error) {
	d := e.asked(c)
	d.Token = max(uint64(e.stat.Czxid), l.Last+1)
	if c.Floor <= d.Token+maxLift {
		d.Token = max(d.Token, c.Floor)
	}
	d.More, d.Since = max(c.Block-1, 0), l.now.UnixMilli()
	last := d.last()
	if last > driver.MaxToken {
		b.removeWaiter(e)
		return driver.Grant{}, fmt.Errorf("%w: the key has run out of fencing tokens", driver.ErrRefused)
	}
	ops := []any{
		&zk.SetDataRequest{Path: l.dir, Data: encode(meta{Last: last, LastID: c.ID}), Version: l.stat.Version},
		&zk.SetDataRequest{Path: e.path, Data: encode(d), Version: e.stat.Version},
	}
	// When the store has dropped the key's node, tokens go on from the zxid. So a token that may
	// be above the zxid of this transaction goes into the record too. The record has no say in
	// that, because it may be older than the key's node. Then its version fails the transaction.
	outruns := last > uint64(max(e.stat.Czxid, l.stat.Mzxid))+1
	if outruns {
		r := l.record
		r.Last = last
		ops = append(ops, b.remember(l.key, l.record, r)...)
	}
	o := b.beforeWrite(e.path)
	res, err := b.conn.Multi(ops...)
	err = failed(res, err)
	creates := outruns && l.record.stat == nil
	if creates && errors.Is(err, zk.ErrNoNode) {
		err = cmp.Or(b.makeParents(b.memory(l.key)), err) // for the next step
	}
	switch {
	case errors.Is(err, zk.ErrNoAuth) && d.More > 0:
		c.Block = 1 // the records belong to another user of this root, and one token needs none
		return b.confirm(l, e, c)
	case err != nil:
		return driver.Grant{}, err
	case creates:
		b.madeRecord()
	}
	l.stat = *res[0].Stat
	if !b.keep(e.path, o, d, res[1].Stat) {
		return driver.Grant{}, errEnded
	}
	return b.grant(e.path, d, res[1].Stat), nil
}

// again repeats the grant of e, its TTL restarted.
func (b *backend) again(l *line, e *entry, c driver.Claim) (driver.Grant, error) {
	if e.Kept {
		return driver.Grant{}, l.lost(c.ID)
	}
	return b.prolong(l, e, e.restarted(c))
}

// renewKnown renews a claim of this process in one request, if the node is as it
// was left.
func (b *backend) renewKnown(c driver.Claim) (g driver.Grant, done bool, err error) {
	o := b.kept(c.Grant.Ref)
	if o == nil || c.Floor != 0 || o.data.ID != c.ID || o.data.Token == 0 || o.data.Token != c.Grant.Token || o.data.Kept {
		return g, false, nil
	}
	d := o.data.restarted(c)
	st, err := b.conn.Set(o.path, encode(d), o.version)
	if err != nil {
		b.doubt(o.path)
	}
	switch {
	case raced(err):
		return g, false, nil
	case err != nil:
		return g, true, err
	case !b.keep(o.path, o, d, st):
		return g, true, &driver.LostError{Reason: driver.Expired}
	}
	return b.grant(o.path, d, st), true, nil
}

// prolong writes d to the node of e, which proves that it is there and restarts
// its TTL.
func (b *backend) prolong(l *line, e *entry, d data) (driver.Grant, error) {
	if e.stat.EphemeralOwner != b.conn.SessionID() {
		return b.move(l, e, d)
	}
	o := b.beforeWrite(e.path)
	st, err := b.conn.Set(e.path, encode(d), e.stat.Version)
	if err != nil {
		b.doubt(e.path)
		return driver.Grant{}, err
	}
	if !b.keep(e.path, o, d, st) {
		return driver.Grant{}, l.lost(d.ID)
	}
	return b.grant(e.path, d, st), nil
}

// move takes over the claim of e from the session of another process. In one transaction
// it makes a new node and deletes the old one. A client that reads the queue at that
// moment may see neither node. But then the version of the key has changed.
//
// From the moment of that transaction, the end of our session ends the claim. Its holder still
// counts on its last grant, even if it gets no answer. So the session stays until we know the outcome.
func (b *backend) move(l *line, e *entry, d data) (driver.Grant, error) {
	defer b.use()()
	if b.stopped() {
		return driver.Grant{}, errClosed
	}
	path := l.dir + "/" + moved(e.name, e.ID)
	d.Place = e.place()
	free, err := b.reserve(l.key, d.ID)
	if err != nil {
		return driver.Grant{}, err
	}
	b.countNodes(d.ID, 2) // the other process may have left one more
	res, err := b.conn.Multi(
		&zk.SetDataRequest{Path: l.dir, Data: encode(l.meta), Version: l.stat.Version},
		deletion(e),
		&zk.CreateRequest{Path: path, Data: encode(d), Acl: b.acl(), Flags: zk.FlagEphemeral},
	)
	if err != nil {
		err = failed(res, err)
		end := b.use()
		b.recover(l.key, d.ID, err, max(e.TTL, d.TTL), func() {
			free()
			end()
		})
		return driver.Grant{}, err
	}
	b.forget(e.path)
	b.keep(path, nil, d, &zk.Stat{Mtime: res[0].Stat.Mtime}) // a new node has version 0
	free()
	return b.grant(path, d, res[0].Stat), nil
}

// grant is what is told of d.
func (b *backend) grant(path string, d data, st *zk.Stat) driver.Grant {
	return driver.Grant{Token: d.Token, Block: 1 + d.More, TTL: d.TTL, Holder: d.ID, Ref: path, Now: time.UnixMilli(st.Mtime), Notice: d.Notice, Units: d.units()}
}

// inSession returns the grant of write, bounded by its session. If a session has expired meanwhile,
// it returns errAgain. The node may have ended with that session, and the signs of life would be
// those of the next one.
func (b *backend) inSession(sent time.Time, write func() (driver.Grant, error)) (driver.Grant, error) {
	expiries := b.link.expiries.Load()
	g, err := write()
	if err != nil {
		return g, err
	}
	if g = b.bounded(g, sent); b.link.expiries.Load() != expiries {
		return driver.Grant{}, errAgain
	}
	return g, nil
}

// bounded returns g with the rest of its TTL. The request was sent at sent. The session
// may end the claim earlier than the TTL: it counts from the last sign of life that the
// leader certainly has.
func (b *backend) bounded(g driver.Grant, sent time.Time) driver.Grant {
	age := min(sent.Sub(b.link.signs.told(sent, b.tick())), longest)
	g.TTL = min(g.TTL, b.link.agreed()-age-age/50)
	return g
}

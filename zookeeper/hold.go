package zookeeper

import (
	"context"
	"fmt"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/doubt"
)

// Renew implements driver.Backend. A claim that the session of another process
// keeps goes over to ours.
func (b *backend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Downgrade = false
	return b.renewals.Do(ctx, c, b.restart)
}

// restart renews or downgrades a claim.
func (b *backend) restart(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	sent := time.Now()
	if err := b.ready(ctx); err != nil {
		return driver.Grant{}, err
	}
	if g, done, err := b.renewKnown(c); done {
		return sized(b.bounded(g, sent), c), b.explain(err)
	}
	for range maxTries {
		g, err := b.renew(c)
		if !raced(err) {
			return sized(b.bounded(g, sent), c), b.explain(err)
		}
	}
	return driver.Grant{}, fmt.Errorf("%d attempts to renew %.40q met other writers", maxTries, c.Key)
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

// restarted returns d with the TTL of c. A downgrade makes it smaller.
func (d data) restarted(c driver.Claim) data {
	d.TTL = c.TTL
	if c.Downgrade && c.Units() < d.units() {
		d.Weight, d.Capacity = c.Weight, c.Capacity
	}
	return d
}

func (b *backend) renew(c driver.Claim) (driver.Grant, error) {
	l, err := b.look(c.Key, true)
	if err != nil {
		return driver.Grant{}, err
	}
	if l.missed(c.ID) {
		return driver.Grant{}, zk.ErrNoNode
	}
	i := l.find(c.ID)
	if i < 0 || l.entries[i].Token == 0 || !c.Downgrade && l.entries[i].Token != c.Grant.Token || l.entries[i].Kept || b.over(l.entries[i].path) {
		return driver.Grant{}, l.lost(c.ID)
	}
	if c.Floor > l.Last {
		if err := b.lift(l, c.Floor); err != nil {
			return driver.Grant{}, err
		}
		c.Floor = 0
		return b.renew(c)
	}
	return b.prolong(l, l.entries[i], l.entries[i].restarted(c))
}

// lift raises the last token of l's key to floor, which is remembered for longer
// than the key's node may live.
func (b *backend) lift(l *line, floor uint64) error {
	if err := b.makeParents(b.memory(l.key)); err != nil {
		return err
	}
	m, r := l.meta, l.record
	m.Last, r.Last = floor, floor
	res, err := b.conn.Multi(append(b.remember(l.key, l.record, r), &zk.SetDataRequest{Path: l.dir, Data: encode(m), Version: l.stat.Version})...)
	if err != nil {
		return failed(res, err)
	}
	return nil
}

// Release implements driver.Backend.
func (b *backend) Release(ctx context.Context, c driver.Claim) error {
	defer b.use()()
	if err := b.ready(ctx); err != nil {
		return err
	}
	// We mostly know the node as it is, and delete it without reading it first. If the claim
	// may have left another node, release looks for that.
	if o := b.kept(c.Grant.Ref); o != nil && c.Keep <= 0 && o.data.ID == c.ID && o.data.Token != 0 && o.data.Token == c.Grant.Token && !o.data.Kept {
		switch err := b.conn.Delete(o.path, o.version); {
		case err == nil:
			b.forget(o.path)
			b.bury(c.ID, released)
			if t, _ := b.trail(c.ID); t.nodes == 1 {
				return nil
			}
		case !raced(err):
			return b.explain(err)
		}
	}
	if err := b.leaveQueue(c); !raced(err) {
		return b.explain(err)
	}
	for range maxTries {
		switch err := b.release(c); {
		case raced(err):
		case b.buried(c.ID) == released:
			return doubt.Wrap(b.explain(err)) // only the search for a second node can have failed
		default:
			return b.explain(err)
		}
	}
	return fmt.Errorf("%d attempts to release %.40q met other writers", maxTries, c.Key)
}

// leaveQueue withdraws a waiter without reading the queue. It returns zk.ErrNoNode unless this
// process knows its one node.
func (b *backend) leaveQueue(c driver.Claim) error {
	t, _ := b.stand(c.ID, "", "")
	o := b.kept(t.own)
	if o == nil || t.nodes != 1 || o.data.Token != 0 || c.Grant.Token != 0 {
		return zk.ErrNoNode
	}
	err := b.conn.Delete(o.path, o.version)
	if err == nil {
		b.forget(o.path)
	}
	return err
}

func (b *backend) release(c driver.Claim) error {
	l, err := b.lookFor(c.Key, c.ID)
	if err != nil {
		return err
	}
	i := l.find(c.ID)
	if i < 0 {
		if c.Grant.Token == 0 || b.buried(c.ID) == released {
			return nil
		}
		return b.lostTo(c)
	}
	e := l.entries[i]
	switch {
	case e.Kept:
		return nil
	case e.Token == 0 || c.Keep <= 0:
		if b.over(e.path) && e.Token != 0 {
			return b.lostTo(c)
		}
		if err := b.conn.Delete(e.path, e.stat.Version); err != nil {
			return err
		}
		b.forget(e.path)
		if e.Token != 0 {
			b.bury(c.ID, released)
		}
		return zk.ErrNoNode // once more: a Create that was sent twice has left two
	}
	d := e.data
	d.Kept, d.TTL = true, min(c.Keep, longest)
	_, err = b.prolong(l, e, d)
	return err
}

// lostTo says why c does not hold, for which all others have to be read.
func (b *backend) lostTo(c driver.Claim) error {
	l, err := b.look(c.Key, true)
	if err != nil {
		return err
	}
	return l.lost(c.ID)
}

// Revoke implements driver.Backend. A foreign holder can't be asked, only ended.
func (b *backend) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	if err := b.ready(ctx); err != nil {
		return err
	}
	for range maxTries {
		if err := b.revoke(key, id, n); !raced(err) {
			return b.explain(err)
		}
	}
	return fmt.Errorf("%d attempts to revoke a claim on %.40q met other writers", maxTries, key)
}

func (b *backend) revoke(key, id string, n driver.Notice) error {
	l, err := b.look(key, true)
	if err != nil {
		return err
	}
	if l.missed(id) {
		return zk.ErrNoNode
	}
	i := l.find(id)
	if i < 0 || !l.holds(i) {
		return l.lost(id)
	}
	e := l.entries[i]
	n.At = l.now
	if !n.Force {
		if e.foreign {
			return fmt.Errorf("%w: the holder is a foreign client, which can't be asked", driver.ErrUnsupported)
		}
		d := e.data
		d.Notice = &n
		_, err := b.conn.Set(e.path, encode(d), e.stat.Version)
		return err
	}
	if err := b.makeParents(b.memory(key)); err != nil {
		return err
	}
	r := l.record.with(id, n)
	r.Last = max(l.Last, e.last()) // the record may have been swept and made anew since we read it
	res, err := b.conn.Multi(append(b.remember(key, l.record, r), &zk.DeleteRequest{Path: e.path, Version: e.stat.Version})...)
	if err = failed(res, err); raced(err) && b.recall(l) == nil {
		if left := l.record.notice(id); left != nil && left.At.Equal(n.At) && left.By == n.By {
			err = nil // the transaction was carried out twice
		}
	}
	if err != nil {
		return err
	}
	b.sweep(sweepAfterForce)
	return nil
}

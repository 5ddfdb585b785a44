package zookeeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

const (
	// A candidate is believed if it is no further ahead than one epoch of the store.
	maxLift = 1 << 32

	// A conflict is tried again at once, and so often: each is another claim's
	// success.
	maxTries = 1000

	// passingTime is how long we wait for a claim ahead that is about to hold, or to
	// leave. If it stays longer, its client may be slow, or dead.
	passingTime = 2 * time.Second
	inLineTime  = 200 * time.Millisecond
)

// errEnded: the node of the claim is being deleted.
var errEnded = errors.New("the claim has ended")

var errClosed = fmt.Errorf("%w: Close of the backend was called", driver.ErrClosed)

// Acquire implements driver.Backend.
func (b *backend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if err := c.Validate(b.Traits()); err != nil {
		return driver.Grant{}, err
	}
	sent := time.Now()
	if err := driver.Late(ctx); err != nil {
		return driver.Grant{}, err
	}
	if err := b.ready(ctx); err != nil {
		return driver.Grant{}, err
	}
	if b.stopped() { // while it still keeps what it had
		return driver.Grant{}, errClosed
	}
	if b.buried(c.ID) == released {
		return driver.Grant{}, &driver.LostError{Reason: driver.Expired}
	}
	if c.Downgrade {
		c.Floor = 0
		return b.renewals.Do(ctx, c, b.restart)
	}
	if _, known := b.trail(c.ID); !known && c.Queue && c.Grant.Token == 0 {
		// A session has one connection. If thousands made their nodes at once, the holders would wait behind them.
		leave, err := b.arrivals.Enter(ctx, c.Key)
		if err != nil {
			return driver.Grant{}, err
		}
		defer leave()
	}
	a := &attempt{backend: b, ctx: ctx, c: c, patience: time.Now()}
	step := a.begin
	for range maxTries {
		g, done, err := step()
		step = func() (driver.Grant, bool, error) { return a.step(false) }
		if a.blind != "" && b.harmless(err) {
			a.takeBack() // if this fails, the outcome is unknown, and the caller withdraws the claim
		}
		switch {
		case err == nil && !done, raced(err):
			continue
		case err == nil:
			b.lucky.Store(true)
			return sized(b.bounded(g, sent), c), nil
		case errors.Is(err, driver.ErrHeld), errors.Is(err, driver.ErrLost):
			b.lucky.Store(false)
			return driver.Grant{}, err
		case a.joined:
			return driver.Grant{}, b.doubtful(err)
		}
		return driver.Grant{}, b.explain(err)
	}
	return driver.Grant{}, fmt.Errorf("%d attempts to take %.40q met other claims", maxTries, c.Key)
}

// An attempt is one call of Acquire.
type attempt struct {
	*backend
	ctx      context.Context
	c        driver.Claim
	joined   bool      // a node of the claim may have been made, or changed
	blind    string    // the node that arrive has made before it read anything
	patience time.Time // when waiting for a claim ahead began
	passing  string    // the node of that claim
}

// step does the next thing, and reports whether that was the last: a grant, or an
// error.
func (a *attempt) step(sync bool) (g driver.Grant, done bool, err error) {
	b, c := a.backend, a.c
	l, err := b.glance(a.ctx, c, sync, a.blind == "" && b.surveyDue(c.Key, c.TTL))
	if err != nil {
		return g, false, err
	}
	// If the caller has given up, it withdraws the claim. This attempt must not do that,
	// because another attempt of the same claim may have been granted since.
	if err := driver.Late(a.ctx); err != nil {
		return g, false, err
	}
	if err := b.checkSession(); err != nil {
		return g, false, err
	}
	if a.mistaken(l) {
		return g, false, a.takeBack()
	}
	if some, err := b.reap(l, l.entries); some || err != nil {
		return g, false, err
	}
	i := l.find(c.ID)
	switch {
	case l.missed(c.ID):
		return g, false, nil
	case i < 0:
		return g, false, a.enter(l)
	}
	e := l.entries[i]
	a.joined = true
	if some, err := b.removeRepeats(l, e); some || err != nil {
		return g, false, err
	}
	switch {
	case b.over(e.path):
		if e.Token != 0 {
			return g, false, l.lost(c.ID)
		}
		return g, false, b.remove(e.path, -1) // its place was lost; it may have another
	case e.Token != 0:
		g, err = b.again(l, e, c)
	case e.stat.EphemeralOwner != b.conn.SessionID():
		_, err = b.move(l, e, e.asked(c))
		return g, false, err
	case !b.asks(e.path):
		return g, false, nil
	case l.room(i, c):
		g, err = b.confirm(l, e, c)
	default:
		if !c.Queue && a.awaits(l, i) {
			return g, false, nil
		}
		err = b.refused(l, i, c)
	}
	if err != nil && !errors.Is(err, driver.ErrHeld) {
		b.doubt(e.path)
	}
	return g, err == nil, err
}

// removeRepeats deletes the further nodes that the Create of e has made, if it was carried out
// more than once. It reports whether there were any. They would block the claims behind them.
func (b *backend) removeRepeats(l *line, e *entry) (some bool, err error) {
	stem := e.name[:strings.LastIndex(e.name, "-lock-")+1]
	names := slices.Clip(l.unread)
	for _, other := range l.entries {
		names = append(names, other.name)
	}
	for _, name := range names {
		if stem == "" || name == e.name || !strings.HasPrefix(name, stem) {
			continue
		}
		switch err := b.remove(l.dir+"/"+name, 0); {
		case err == nil:
			some = true
		case !raced(err): // somebody asks for a node that was written, so its TTL ends it
			return some, err
		}
	}
	return some, nil
}

// enter puts the claim in the queue, if it may hold at once or stays in the queue.
func (a *attempt) enter(l *line) error {
	switch {
	case l.knows(a.c.ID), l.overwritten(a.c.ID):
		return l.lost(a.c.ID)
	case a.buried(a.c.ID) != "":
		return &driver.LostError{Reason: driver.Expired}
	case l.Last >= driver.MaxToken:
		return fmt.Errorf("%w: the tokens of the key have run out", driver.ErrRefused)
	case !a.c.Queue && !l.room(len(l.entries), a.c):
		if a.awaits(l, len(l.entries)) {
			return nil
		}
		return l.held(-1)
	}
	a.blind = "" // it is gone
	_, err := a.join()
	return err
}

// awaits waits a moment if the claim ahead that is in the way is about to hold or
// to leave, and returns false if it has taken too long.
func (a *attempt) awaits(l *line, i int) bool {
	e := l.passing(i, a.c)
	if e == nil {
		return false
	}
	bound := passingTime
	if e.Queue {
		bound = inLineTime
	}
	// Claims that came together confirm one after the other. Each has its own time, as long as
	// the caller has enough left to hear that the key is held.
	if end, ok := a.ctx.Deadline(); e.path != a.passing && !e.Queue && (!ok || time.Until(end) > bound*3/2) {
		a.passing, a.patience = e.path, time.Now()
	}
	ctx, cancel := context.WithDeadline(a.ctx, a.patience.Add(bound))
	defer cancel()
	if ctx.Err() != nil {
		return false
	}
	if a.changed(ctx, l.key, []*entry{e}, nil) == nil { // the next step meets any error again
		a.doubt(e.path) // if it is ours, the watch may know more than we remember
	}
	return true
}

// refused says what is in the way of c, which stays in the queue or leaves no trace.
func (b *backend) refused(l *line, i int, c driver.Claim) error {
	e := l.entries[i]
	h := l.held(i)
	if !c.Queue {
		h.Place = 0
		if err := b.remove(e.path, e.stat.Version); err != nil {
			return err
		}
		return h
	}
	var blockers []*entry
	if !c.Exclusive() {
		blockers = l.blockers(i, c)
	}
	defer b.stand(c.ID, e.path, l.entries[i-1].path, blockers...) // then Wait may change them
	d, o := e.asked(c), b.kept(e.path)
	if o == nil || d != e.data || time.Since(o.written) > c.TTL/8 {
		// Those behind see by the new version that somebody still asks.
		st, err := b.conn.Set(e.path, encode(d), e.stat.Version)
		if err != nil {
			return err
		}
		if !b.keep(e.path, o, d, st) {
			return zk.ErrNoNode // about to be deleted: it joins again
		}
		return h
	}
	if !b.keep(e.path, o, d, nil) {
		return zk.ErrNoNode
	}
	return h
}

// join puts the claim at the end of the line, and returns the path of its node.
func (a *attempt) join() (string, error) {
	b, c := a.backend, a.c
	dir, d := b.dir(c.Key), asked(c)
	if err := b.mayDelete(c.Key); err != nil {
		return "", err
	}
	free, err := b.reserve(c.Key, c.ID)
	if err != nil {
		return "", err
	}
	b.beginWait(c.ID, dir)
	b.countNodes(c.ID, 1)
	for range maxTries {
		path, err := b.create(dir, protected(c.ID), d)
		if errors.Is(err, zk.ErrNoNode) {
			if err = b.makeDir(dir); err == nil {
				continue
			}
		}
		a.joined = a.joined || !b.harmless(err)
		if err != nil {
			b.endWait(c.ID)
			b.recover(c.Key, c.ID, err, 0, free)
			return "", err
		}
		b.keep(path, nil, d, new(zk.Stat))
		free()
		return path, nil
	}
	b.endWait(c.ID)
	free()
	return "", fmt.Errorf("the node %.60q keeps vanishing", dir)
}

// confirm makes the claim of e a holder, unless another was faster.
func (b *backend) confirm(l *line, e *entry, c driver.Claim) (driver.Grant, error) {
	d := e.asked(c)
	d.Token = max(uint64(e.stat.Czxid), l.Last+1)
	if c.Floor <= d.Token+maxLift {
		d.Token = max(d.Token, c.Floor)
	}
	d.More, d.Since = max(c.Block-1, 0), l.now.UnixMilli()
	last := d.last()
	if last > driver.MaxToken {
		b.remove(e.path, e.stat.Version)
		return driver.Grant{}, fmt.Errorf("%w: the tokens of the key have run out", driver.ErrRefused)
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
		&zk.DeleteRequest{Path: e.path, Version: e.stat.Version},
		&zk.CreateRequest{Path: path, Data: encode(d), Acl: b.o.ACL, Flags: zk.FlagEphemeral},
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

// sized returns g as the answer to c: it tells its units only if c has named more.
func sized(g driver.Grant, c driver.Claim) driver.Grant {
	if g.Units >= c.Units() {
		g.Units = 0
	}
	return g
}

// bounded returns g with the rest of its TTL. The request was sent at sent. The session
// may end the claim earlier than the TTL: it counts from the last sign of life that the
// leader certainly has.
func (b *backend) bounded(g driver.Grant, sent time.Time) driver.Grant {
	age := min(sent.Sub(b.link.signs.told(sent, b.tick())), longest)
	g.TTL = min(g.TTL, b.link.agreed()-age-age/50)
	return g
}

package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// This file alone deletes the nodes of claims. A grant and a renewal each write the node. So each
// deletion names the version on which it was decided, and then ends nothing that was told later.
// Only removeOver needs no version.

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
			return retry.Unknown(b.explain(err)) // only the search for a second node can have failed
		default:
			return b.explain(err)
		}
	}
	return fmt.Errorf("%d attempts to release %.40q conflicted with other writers", maxTries, c.Key)
}

// leaveQueue withdraws a waiter without reading the queue. It returns errAgain unless this
// process knows its one node.
func (b *backend) leaveQueue(c driver.Claim) error {
	t, _ := b.stand(c.ID, "", "")
	o := b.kept(t.own)
	if o == nil || t.nodes != 1 || o.data.Token != 0 || c.Grant.Token != 0 {
		return errAgain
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
	switch outdated := c.Grant.Token != 0 && e.Token != c.Grant.Token; {
	case outdated && b.buried(c.ID) != released:
		return b.lostTo(c) // the ID has come again after the end of c.Grant
	case outdated && e.Token != 0, e.Kept:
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
		return errAgain // once more: a Create that was sent twice has left two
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

// takeBack deletes the node of arrive, unless another attempt has written it since.
func (a *attempt) takeBack() error {
	path := a.blind
	a.blind = ""
	err := a.conn.Delete(path, 0)
	if err == nil || errors.Is(err, zk.ErrNoNode) {
		a.forget(path)
		a.joined = false
	}
	if err == nil {
		a.countNodes(a.c.ID, -1) // so that its release need not list the queue
	}
	return err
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

// reap deletes those of entries that are due, and reports whether there were any. The version
// spares a claim that was renewed since it was read.
func (b *backend) reap(l *line, entries []*entry) (bool, error) {
	some := false
	for _, e := range entries {
		if at, ok := b.due(l.key, e); !ok || time.Now().Before(at) {
			continue
		}
		if err := b.conn.Delete(e.path, e.stat.Version); err != nil && !raced(err) {
			return some, err
		}
		some = true
	}
	return some, nil
}

// due returns when we may delete e. That is when nobody has renewed it for its whole TTL,
// plus a little for clocks that run at different rates. It returns false for a claim that
// is not ours to end.
//
// Its holder counts from before it sent what made this version, and we from after
// that was written. The node is deleted with this version, or not at all.
func (b *backend) due(key string, e *entry) (time.Time, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s, ok := b.seen[key][e.path]
	if !ok || s.version != e.stat.Version {
		return time.Time{}, false
	}
	return s.since.Add(e.TTL + e.TTL/50), true
}

// expire deletes the node at path, again and again. No time proves that the node is gone, because
// a session outlasts any outage of the whole ensemble. Only a backend that was closed gives up,
// and then it ends its session.
func (b *backend) expire(path string) {
	began := time.Now()
	for b.removeOver(path) != nil {
		tried := time.Since(began)
		select {
		case <-b.stop:
			if tried > 2*b.o.SessionTimeout {
				b.forget(path)
				return
			}
		default:
		}
		time.Sleep(min(max(tried/10, 50*time.Millisecond), 5*time.Second))
	}
}

// removeOver deletes a node whose TTL has ended in this process. Any version will do, because keep
// lets nobody be told of a later write.
func (b *backend) removeOver(path string) error { return b.remove(path, -1) }

// removeWaiter deletes the node of a claim that leaves the queue, unless it was granted since it was read.
func (b *backend) removeWaiter(e *entry) error { return b.remove(e.path, e.stat.Version) }

// remove deletes the node at path if it has that version.
func (b *backend) remove(path string, version int32) error {
	if err := b.conn.Delete(path, version); err != nil && !errors.Is(err, zk.ErrNoNode) {
		return err
	}
	b.forget(path)
	return nil
}

// deletion is the part of a transaction that deletes e. A move makes a new node in the same
// transaction, and a force leaves a notice.
func deletion(e *entry) any { return &zk.DeleteRequest{Path: e.path, Version: e.stat.Version} }

// closeIfIdle ends the session of a backend that was closed once it keeps
// nothing any more. It may take seconds if the servers are down.
func (b *backend) closeIfIdle() {
	b.mu.Lock()
	idle := b.done()
	b.ending = b.ending || idle
	b.mu.Unlock()
	if idle {
		b.conn.Close()
		b.running.Wait()
	}
}

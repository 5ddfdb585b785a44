package zookeeper

import (
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

// An ownNode is the local state of a claim, holding or waiting, whose ephemeral node belongs to this
// session. The claim expires one TTL after the last response that renewed it.
type ownNode struct {
	path    string
	data    data        // the node's content as last written
	version int32       // the node's ZooKeeper version
	stat    *zk.Stat    // the Stat of that version; nil if it has to be read
	reading *sync.Mutex // held while reading stat, so that concurrent readers share one request
	written time.Time   // when the response to the last write arrived
	expires time.Time
	timer   *time.Timer
	expired bool // the claim's timer has fired, and the node is being deleted
}

// maxDuration caps durations, so that adding one to a time can't overflow.
const maxDuration = 100 * 365 * 24 * time.Hour

// restartExpiry records that the node at path now contains d, and restarts the claim's local expiry
// timer. The argument "before" is the claim's local state prior to the write, or nil for a new node.
// The argument st is the node's Stat after the write, or nil if nothing was written.
//
// If the node is being deleted, or was deleted since the last renewal, it returns false, and the
// caller must not report the write as a success.
func (b *backend) restartExpiry(path string, before *ownNode, d data, st *zk.Stat) bool {
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()

	o := b.own[path]
	if o == nil {
		switch {
		case before != nil, // the node was deleted during the write
			b.ending: // the session is being closed, which deletes the node
			return false
		}
		o = &ownNode{path: path, reading: new(sync.Mutex)}
		o.timer = time.AfterFunc(maxDuration, func() { b.expireIfDue(o) })
		b.own[path] = o
		b.charge(d.ID, 1, len(path)+4)
	}
	if o.expired {
		return false
	}

	if st != nil && st.Version < o.version {
		// This response is out of date. A newer write has already restarted the timer, and may have
		// shortened the TTL or downgraded the claim, so don't overwrite its state.
		return true
	}
	if st == nil {
		// Nothing was written, so keep the cached data. The caller's copy may be stale: a duplicate
		// request may have been granted since the caller read it.
		d = o.data
	}

	o.data = d
	if d.Token != 0 {
		b.states.endWait(d.ID)
	}
	if st != nil {
		o.version = st.Version
		o.written = now
		o.stat = nil
		if st.Czxid != 0 { // a create returns no Stat, so its caller passes an incomplete one
			o.stat = st
		}
		if st.Mtime != 0 {
			b.offset = time.UnixMilli(st.Mtime).Sub(now)
		}
	}

	ttl := min(d.TTL, maxDuration)
	o.expires = now.Add(ttl)
	o.timer.Reset(ttl)
	return true
}

// touchWaiter restarts the local expiry timer of the waiter at path, without a write. Acquire calls
// it, so that the waiter does not expire between two of its requests to ZooKeeper. It returns false if
// the waiter has already expired.
func (b *backend) touchWaiter(path string) bool {
	o := b.liveNode(path)
	if o == nil {
		return !b.beingDeleted(path) // a node without local state has no timer to restart
	}
	return b.restartExpiry(path, o, o.data, nil)
}

// beforeWrite returns the local state of the claim at path, or nil if there is none. Call it before
// writing to the claim's node, and pass the result to [backend.restartExpiry] after the write.
//
// Unlike [backend.liveNode], it also returns a claim that has expired, because of this race:
//  1. The write succeeds, although the claim's local timer has already fired.
//  2. The expiry deletes the node, and its local state.
//  3. restartExpiry finds no local state. If it were passed nil, it would take the claim for a new
//     one, and report the write as a success.
func (b *backend) beforeWrite(path string) *ownNode {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own[path]
}

// liveNode returns a copy of the local state of the claim at path. It returns nil if this session
// has no claim there, or is deleting it.
func (b *backend) liveNode(path string) *ownNode {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.own[path]
	if o == nil || o.expired {
		return nil
	}
	known := *o
	return &known
}

// fillFromCache fills in e from the local cache if this session owns the claim, and reports whether it
// did. The cache is reliable, because no other client grants such a claim or changes its weight.
// Goroutines that wait for the same key therefore need not read each other's nodes from ZooKeeper.
func (b *backend) fillFromCache(e *entry) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.own[e.path]
	if o == nil || o.expired || o.stat == nil {
		return false
	}
	e.data, e.stat, e.read = o.data, *o.stat, time.Now()
	return true
}

// readOnce reads e's node. If this session owns the claim, the result is cached, so that all
// goroutines that examine the queue share one read.
func (b *backend) readOnce(e *entry) error {
	b.mu.Lock()
	o := b.own[e.path]
	b.mu.Unlock()
	if o == nil {
		return b.readEntry(e)
	}

	o.reading.Lock()
	defer o.reading.Unlock()
	if b.fillFromCache(e) {
		return nil
	}
	if err := b.readEntry(e); err != nil {
		return err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	unchanged := o.version == e.stat.Version && o.data == e.data
	if unchanged {
		stat := e.stat
		o.stat = &stat
	}
	return nil
}

// invalidate drops the cached Stat of the node at path, so that it is read again. Call it when
// another client has changed the node, or a write got no response.
func (b *backend) invalidate(path string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if o := b.own[path]; o != nil {
		o.stat = nil
	}
}

// beingDeleted reports whether the node at path is being deleted.
func (b *backend) beingDeleted(path string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.own[path]
	return o != nil && o.expired
}

// expireIfDue runs when o's timer fires. It expires the claim and deletes its node, unless it was
// renewed.
func (b *backend) expireIfDue(o *ownNode) {
	if b.markExpired(o) {
		b.expire(o.path)
	}
}

// markExpired marks o as expired if its TTL has passed, and reports whether this call did so.
func (b *backend) markExpired(o *ownNode) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	left := time.Until(o.expires)
	switch {
	case b.own[o.path] != o, // the node is already gone
		o.expired: // or is already being deleted
		return false
	case left > 0: // the claim was renewed just as the timer fired
		o.timer.Reset(left)
		return false
	}

	o.expired = true
	switch {
	case o.data.Kept:
		b.recordEnd(o.data.ID, released)
	case o.data.Token != 0:
		b.recordEnd(o.data.ID, driver.Expired)
	}
	return true
}

// recoverCreate handles a failed request to create the node of the claim id. If err leaves the outcome
// unknown, it searches for the node in the background and starts its expiry timer. The client
// may never retry, so without that timer the node could stay for as long as this process lives. The
// callback free runs once the outcome is known.
//
// The argument "relied" is how long a holder may still depend on the node. The search continues for
// that long even if the backend is closed.
func (b *backend) recoverCreate(key, id string, err error, relied time.Duration, free func()) {
	if raced(err) || b.hadNoEffect(err) {
		free()
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed && relied == 0 {
		return // closing the session deletes the node, if it exists
	}

	began := time.Now()
	b.running.Go(func() {
		for !b.adopt(key, id) {
			if b.stopped() && time.Since(began) >= relied {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		free()
	})
}

// adopt searches for nodes of the claim id that belong to this session, and starts the expiry timer
// of those that have none. It returns false if the search failed. After a successful search no
// further node can appear, because requests on an earlier connection have either failed or taken
// effect by then.
func (b *backend) adopt(key, id string) bool {
	l, err := b.readOwnNodes(key, id)
	if err != nil {
		return false
	}

	for _, e := range l.entries {
		b.mu.Lock()
		known := b.own[e.path] != nil
		b.mu.Unlock()
		switch {
		case known, // it already has a timer
			e.ID != id, // it does not contain this claim
			e.stat.EphemeralOwner != b.conn.SessionID(): // it is another session's
			continue
		}

		if !b.restartExpiry(e.path, nil, e.data, &e.stat) {
			continue
		}
		if exists, _, err := b.conn.Exists(e.path); err == nil && !exists {
			b.forget(e.path) // the claim was released after its node was read
		}
	}
	return true
}

// forget drops the local state of the claim at path, after its node has been deleted.
func (b *backend) forget(path string) {
	b.mu.Lock()
	if o := b.own[path]; o != nil {
		o.timer.Stop()
		delete(b.own, path)
		b.charge(o.data.ID, -1, len(path)+4)
		b.states.endWait(o.data.ID)
	}

	at := strings.LastIndexByte(path, '/')
	// Remove the node from the cached list of the key's nodes, which this session's waiters share.
	// Skip that after Close, when the node may still exist because expire gave up on deleting it.
	if c := b.states.groups[path[:at]]; c != nil && !b.closed {
		c.listing.Load().drop(path[at+1:])
	}

	last := b.done()
	b.mu.Unlock()
	if last {
		go b.closeIfIdle()
	}
}

// replaceFirstSeen records what l shows of other sessions' claims, and sets l.now to the server's estimated time.
func (b *backend) replaceFirstSeen(l *line) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l.now = time.Now().Add(b.offset)
	b.seen.replace(l, b.own)
}

// now estimates the server's clock from the timestamps in its responses. Before the first such
// response it returns the local time.
func (b *backend) now() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().Add(b.offset)
}

// updateFirstSeen is [sightings.update] under mu.
func (b *backend) updateFirstSeen(key string, list []*entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.seen.update(key, list, b.own)
}

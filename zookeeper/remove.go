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

// Only this file deletes the nodes of claims. Each deletion is conditional on the version of the
// node that the deleting code has seen, and every grant and renewal changes that version. A
// deletion therefore can't undo a later grant or renewal. Only removeExpired deletes unconditionally.

// Release implements driver.Backend.
func (b *backend) Release(ctx context.Context, c driver.Claim) error {
	defer b.use()()
	if err := b.ready(ctx); err != nil {
		return err
	}

	// Usually the node's version is cached, so it can be deleted without a read. If the claim may
	// have a duplicate node, b.release below searches for it.
	if o := b.liveNode(c.Grant.Ref); deletableFromCache(o, c) {
		switch err := b.conn.Delete(o.path, o.version); {
		case err == nil:
			b.forget(o.path)
			b.recordEnd(c.ID, released)
			if t, _ := b.claimState(c.ID); t.nodes == 1 {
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
			continue
		case b.endReason(c.ID) == released:
			// The claim's node has been deleted, so any error comes from the later search for a
			// duplicate node. Report it as an unknown outcome, because a refusal would tell the
			// caller that the release had no effect.
			return retry.Unknown(b.explain(err))
		default:
			return b.explain(err)
		}
	}
	return fmt.Errorf("%d attempts to release %.40q conflicted with other writers", maxTries, c.Key)
}

// deletableFromCache reports whether releasing c may delete the node with the cached state o, without
// reading it.
func deletableFromCache(o *ownNode, c driver.Claim) bool {
	switch {
	case o == nil, // the node is not this session's, or is being deleted
		c.Keep > 0,                    // the node must stay, to keep the key locked
		o.data.ID != c.ID,             // the node is another claim's
		o.data.Token == 0,             // it only waits
		o.data.Token != c.Grant.Token, // its ID has a different grant now
		o.data.Kept:                   // it was already released, and keeps the key locked
		return false
	}
	return true
}

// leaveQueue withdraws a waiter without reading the queue. It returns errAgain unless the waiter
// has exactly one node, and this session has it cached.
func (b *backend) leaveQueue(c driver.Claim) error {
	state, _ := b.setPosition(c.ID, "", "")
	o := b.liveNode(state.own)
	switch {
	case o == nil, // the claim does not wait in this session
		state.nodes != 1,   // it may have a duplicate node
		o.data.Token != 0,  // it was granted meanwhile
		c.Grant.Token != 0: // the caller releases a grant
		return errAgain
	}

	err := b.conn.Delete(o.path, o.version)
	if err == nil {
		b.forget(o.path)
	}
	return err
}

// release reads the nodes of c, and deletes the first, or marks it as kept if c.Keep asks for that.
// After a deletion it returns errAgain.
func (b *backend) release(c driver.Claim) error {
	l, err := b.readOwnNodes(c.Key, c.ID)
	if err != nil {
		return err
	}

	i := l.find(c.ID)
	if i < 0 {
		switch {
		case c.Grant.Token == 0, // the caller has no grant that it could have lost
			b.endReason(c.ID) == released: // this client has deleted the node
			return nil
		}
		return b.explainLoss(c)
	}

	e := l.entries[i]
	isHolder := e.Token != 0
	outdated := c.Grant.Token != 0 && e.Token != c.Grant.Token
	switch {
	case outdated && b.endReason(c.ID) != released:
		return b.explainLoss(c) // c.Grant has ended, and the node belongs to a later Acquire with the same ID
	case outdated && isHolder:
		return nil // c.Grant was already released, and the later grant must stay
	case e.Kept:
		return nil // it was already released, and keeps the key locked
	case isHolder && c.Keep > 0:
		d := e.data
		d.Kept = true
		d.TTL = min(c.Keep, maxDuration)
		_, err = b.prolong(l, e, d)
		return err
	case b.beingDeleted(e.path) && isHolder:
		return b.explainLoss(c) // it expired before the release
	}

	if err := b.conn.Delete(e.path, e.stat.Version); err != nil {
		return err
	}
	b.forget(e.path)
	if isHolder {
		b.recordEnd(c.ID, released)
	}
	return errAgain // search again, because the claim has a second node if its Create was executed twice
}

// explainLoss reads all claims on the key, and returns an error that says why c no longer holds it.
func (b *backend) explainLoss(c driver.Claim) error {
	l, err := b.readLine(c.Key, true)
	if err != nil {
		return err
	}
	return l.lost(c.ID)
}

// removeEarlyNode deletes the node that this attempt created without reading the queue first (see
// [attempt.createBeforeRead]). The deletion fails if another attempt has written to the node since.
func (a *attempt) removeEarlyNode() error {
	path := a.earlyNode
	a.earlyNode = ""
	err := a.conn.Delete(path, 0)
	if err == nil || errors.Is(err, zk.ErrNoNode) {
		a.forget(path)
		a.joined = false
	}
	if err == nil {
		// Keep the count of the claim's nodes exact. If it is 1 at the release, there is no need to
		// search the queue for duplicates.
		a.countNodes(a.c.ID, -1)
	}
	return err
}

// removeDuplicates deletes the duplicate nodes that exist if e's Create was executed more than once,
// because they would block the claims behind them. It reports whether there were any.
func (b *backend) removeDuplicates(l *line, e *entry) (some bool, err error) {
	stem := e.name[:strings.LastIndex(e.name, "-lock-")+1]
	names := slices.Clip(l.unread)
	for _, other := range l.entries {
		names = append(names, other.name)
	}

	for _, name := range names {
		isDuplicate := stem != "" && name != e.name && strings.HasPrefix(name, stem)
		if !isDuplicate {
			continue
		}

		switch err := b.remove(l.dir+"/"+name, 0); {
		case err == nil:
			some = true
		case raced(err):
			// Somebody has written to that node, so it is in use, and will expire by its TTL.
		default:
			return some, err
		}
	}
	return some, nil
}

// reap deletes the expired claims among entries, and reports whether there were any. The version
// check protects a claim that was renewed after it was read.
func (b *backend) reap(l *line, entries []*entry) (bool, error) {
	var newest int64 // the server's clock has reached this time
	for _, e := range entries {
		newest = max(newest, e.stat.Mtime)
	}

	some := false
	for _, e := range entries {
		at, ok := b.reapableAt(l.key, e)
		expired := ok && !time.Now().Before(at)
		if !expired && !b.periodOver(e, time.UnixMilli(newest)) {
			continue
		}

		if err := b.conn.Delete(e.path, e.stat.Version); err != nil && !raced(err) {
			return some, err
		}
		some = true
	}
	return some, nil
}

// periodOver reports whether e is a released claim of another session, whose Keep has elapsed at the
// server's time now. Its process may have exited, and a short-lived one can't watch the node for that long.
// Nobody works under such a claim, so a wall clock may end it.
func (b *backend) periodOver(e *entry, now time.Time) bool {
	end := time.UnixMilli(e.stat.Mtime + 1).Add(e.TTL) // Mtime is rounded down
	return e.Kept && e.stat.EphemeralOwner != b.conn.SessionID() && !now.Before(end)
}

// reapableAt is [sightings.reapableAt] under mu.
func (b *backend) reapableAt(key string, e *entry) (time.Time, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.seen.reapableAt(key, e)
}

// expire deletes the node at path, and retries until it succeeds. It can't give up after a timeout
// and assume that the node is gone: while the whole ensemble is down, sessions don't expire, so
// their ephemeral nodes survive any outage. Only a closed backend gives up, because it then closes
// its session, which deletes the node.
func (b *backend) expire(path string) {
	began := time.Now()
	for b.removeExpired(path) != nil {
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

// removeExpired deletes the node of a claim that this process has marked as expired. It needs no
// version check. A concurrent write to the node may succeed, but [backend.restartExpiry] sees the
// mark and returns false, so that write is never reported as a grant or a renewal.
func (b *backend) removeExpired(path string) error { return b.remove(path, -1) }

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

// deletion returns the operation that deletes e in a transaction. [backend.move] combines it with
// creating a new node, and a forced release with writing a notice.
func deletion(e *entry) any { return &zk.DeleteRequest{Path: e.path, Version: e.stat.Version} }

// closeIfIdle closes the session if the backend is closed, has no claims left, and has no Release or
// [backend.move] in progress. It may take seconds if the servers are down.
func (b *backend) closeIfIdle() {
	b.mu.Lock()
	idle := b.done()
	if idle {
		b.ending = true
	}
	b.mu.Unlock()

	if idle {
		b.conn.Close()
		b.running.Wait()
	}
}

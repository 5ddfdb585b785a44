package zookeeper

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
)

const (
	sweepEvery      = 32             // records that a backend makes from one sweep to the next
	sweepSize       = 8 * sweepEvery // records that a sweep looks at
	sweepAfterForce = 8              // the same after a forced release, whose caller waits for it
)

// madeRecord counts a new record, and starts a sweep now and then. The first record starts
// one, because a process may never make a second.
func (b *backend) madeRecord() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.records%sweepEvery == 0 && !b.closed {
		b.pool.sweeps.due.Add(1)
		b.running.Go(b.sweepInTurn)
	}
	b.records++
}

// sweeps lets the sweeps of a client take turns, because each would end the one before it.
type sweeps struct {
	turn sync.Mutex // taken before all other mutexes
	due  atomic.Int64
}

// sweepInTurn does the work of all sweeps that have become due.
func (b *backend) sweepInTurn() {
	s := &b.pool.sweeps
	s.turn.Lock()
	defer s.turn.Unlock()
	if n := int(s.due.Swap(0)); n > 0 && !b.sessionOver() {
		b.sweep(n * sweepSize)
	}
}

// sweep looks at size records, and deletes those that nobody needs any more. After an error it leaves them to the
// next sweep.
func (b *backend) sweep(size int) {
	began, err := b.beginSweep()
	if err != nil {
		return
	}
	names, _, err := b.conn.Children(b.o.Root + "/" + recordsDir)
	if err != nil {
		return
	}
	var failed atomic.Bool
	// Many goroutines make records at once, so a sweep that took one after the other would fall behind.
	for some := range slices.Chunk(rand.Perm(len(names))[:min(len(names), size)], max(1, size/8)) {
		var all sync.WaitGroup
		for _, i := range some {
			if key, ok := unescape(names[i]); ok && !b.sessionOver() {
				all.Go(func() {
					if st, ok := b.obsolete(key, began); ok && b.discard(key, st, began) != nil {
						failed.Store(true)
					}
				})
			}
		}
		if all.Wait(); failed.Load() {
			return
		}
	}
}

// beginSweep writes the parent of the records. The answer has the store's zxid and time.
func (b *backend) beginSweep() (*zk.Stat, error) {
	return b.conn.Set(b.o.Root+"/"+recordsDir, nil, -1)
}

// obsolete reports whether the record of key can go, and in which state.
//
// The zxid must have passed its last token, and the key must have had no claim at some moment
// after that. An older claim would take its token from an older zxid.
func (b *backend) obsolete(key string, began *zk.Stat) (st *zk.Stat, ok bool) {
	raw, st, err := b.conn.Get(b.recordPath(key))
	var r record
	if err != nil || json.Unmarshal(raw, &r) != nil || r.Last > uint64(began.Mzxid) {
		return nil, false
	}
	if len(r.Notices) > 0 && time.Duration(began.Mtime-st.Mtime)*time.Millisecond <= 2*driver.Linger {
		return nil, false
	}
	there, dir, err := b.conn.Exists(b.dir(key))
	return st, err == nil && (!there || dir.NumChildren == 0)
}

// discard deletes the record of key, unless another sweep has begun. That sweep may have deleted
// the record, and a grant may have made a new one with the same version.
func (b *backend) discard(key string, st, began *zk.Stat) error {
	ops := []any{&zk.CheckVersionRequest{Path: b.o.Root + "/" + recordsDir, Version: began.Version}}
	if st.NumChildren > 0 {
		ops = append(ops, &zk.DeleteRequest{Path: b.anchor(key), Version: -1})
	}
	_, err := b.conn.Multi(append(ops, &zk.DeleteRequest{Path: b.recordPath(key), Version: st.Version})...)
	return err
}

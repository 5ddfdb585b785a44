package serve

import (
	"maps"
	"strings"
	"sync"
	"time"
)

// A lister gives each viewer its part of the list of locks. One scan of all keys serves everybody. Only if
// the store has more locks than a scan reads does a search for a prefix get a scan of its own.
type lister struct {
	all   *scan
	turns chan struct{} // a semaphore that limits concurrent writes of long lists: see turn

	mu       sync.Mutex
	searches map[string]*scan // guarded by mu: the running scans of a prefix
}

func newLister(r *lockReader) *lister {
	return &lister{all: newScan(r, ""), turns: make(chan struct{}, maxTurns), searches: map[string]*scan{}}
}

// view returns the locks whose keys begin with one of the prefixes. ready is false if the
// background [scan] for one of them has not finished its first pass. The channel next is closed
// when a newer snapshot is available.
func (l *lister) view(prefixes []string) (v view, next <-chan struct{}, ready bool) {
	ready = true
	for _, prefix := range prefixes {
		s, newer := l.search(prefix)
		if ready {
			next, ready = newer, s != nil
		}
		if s != nil {
			v = append(v, s.with(prefix))
		}
	}
	return v, next, ready
}

// maxSearches limits how many scans of a key prefix run concurrently, to bound the load on the
// store. Beyond the limit, a viewer gets the matching part of the list of all locks, which is
// marked as incomplete.
const maxSearches = 32

// search returns a snapshot that covers the keys with the given prefix, and a channel as
// [scan.look] does. It normally uses the shared scan of all locks. If that scan's list is
// incomplete, it may lack some of those keys, so search uses a separate scan of the prefix.
func (l *lister) search(prefix string) (*snapshot, <-chan struct{}) {
	all, next := l.all.look()
	if prefix == "" || all == nil || !all.more {
		return all, next
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	scans := l.searches
	maps.DeleteFunc(scans, func(_ string, s *scan) bool { return s.stopped() })
	if scans[prefix] == nil {
		for shorter, s := range scans { // reuse a scan of a shorter prefix, which is common while a user is typing
			if strings.HasPrefix(prefix, shorter) && s.complete() {
				return s.look()
			}
		}
		if len(scans) == maxSearches {
			return all, next
		}
		scans[prefix] = newScan(l.all.reader, prefix)
	}
	return scans[prefix].look()
}

// At most maxTurns long lock lists are written to HTTP clients concurrently. If a thousand event
// streams each wrote a long list at the same time, renewals would have to wait behind them for a
// CPU.
const (
	longList = 64 << 10 // a list of at least this many bytes counts as long
	maxTurns = 4
	turnTime = 20 * time.Millisecond // a write frees its slot after this long even if it is unfinished, so that a slow client blocks nobody
)

// turn waits for one of the maxTurns write slots if v is a long list, and otherwise returns
// immediately. The caller must call done after it has written v.
func (l *lister) turn(v view) (done func()) {
	size := 0
	for _, s := range v {
		size += len(s.encoded())
	}
	if size < longList {
		return func() {}
	}
	l.turns <- struct{}{}
	timer := time.AfterFunc(turnTime, func() { <-l.turns })
	return func() {
		if timer.Stop() {
			<-l.turns
		}
	}
}

package serve

import (
	"maps"
	"strings"
	"sync"
)

// maxSearches limits how many scans of a key prefix run concurrently, to bound the load on the
// store. Beyond the limit, a viewer gets the matching part of the list of all locks, which is
// marked as incomplete.
const maxSearches = 32

// searches holds the running prefix scans, by prefix.
type searches struct {
	mu    sync.Mutex
	scans map[string]*scan
}

// search returns a snapshot that covers the keys with the given prefix, and a channel as
// [scan.look] does. It normally uses the shared scan of all locks. If that scan's list is
// incomplete, it may lack some of those keys, so search uses a separate scan of the prefix.
func (h *Handler) search(prefix string) (*snapshot, <-chan struct{}) {
	all, next := h.scan.look()
	if prefix == "" || all == nil || !all.more {
		return all, next
	}
	h.searches.mu.Lock()
	defer h.searches.mu.Unlock()
	scans := h.searches.scans
	maps.DeleteFunc(scans, func(_ string, s *scan) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return !s.running
	})
	if scans[prefix] == nil {
		for shorter, s := range scans { // reuse a scan of a shorter prefix, which is common while a user is typing
			if strings.HasPrefix(prefix, shorter) && s.complete() {
				return s.look()
			}
		}
		if len(scans) == maxSearches {
			return all, next
		}
		scans[prefix] = &scan{prefix: prefix}
		scans[prefix].init(h)
	}
	return scans[prefix].look()
}

// complete reports whether the latest snapshot of s lists all locks with its prefix.
func (s *scan) complete() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last != nil && s.last.failed == nil && !s.last.more
}

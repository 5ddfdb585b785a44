package serve

import (
	"maps"
	"strings"
	"sync"
)

// maxSearches bounds the work of the store. Further viewers get a list that says it is incomplete.
const maxSearches = 32

// searches are the scans of single prefixes.
type searches struct {
	mu    sync.Mutex
	scans map[string]*scan
}

// search is like [scan.look]. If the list of all locks is incomplete, it asks the store for prefix.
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
		for shorter, s := range scans { // while somebody types, each search is within the one before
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

// complete reports whether s has found all locks with its prefix.
func (s *scan) complete() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last != nil && s.last.failed == nil && !s.last.more
}

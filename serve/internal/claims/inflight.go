package claims

import (
	"slices"
	"sync"
)

// An inFlight tracks unfinished requests by the ID of their claim. A claim can have several, because
// a caller may repeat its request with the same id. The zero value is ready for use.
type inFlight[R comparable] struct {
	mu   sync.Mutex
	byID map[string][]R // guarded by mu
}

// add records a request for the claim id. The caller must remove it.
func (f *inFlight[R]) add(id string, request R) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.byID == nil {
		f.byID = make(map[string][]R)
	}
	f.byID[id] = append(f.byID[id], request)
}

func (f *inFlight[R]) remove(id string, request R) {
	f.mu.Lock()
	defer f.mu.Unlock()

	others := slices.DeleteFunc(f.byID[id], func(r R) bool { return r == request })
	if len(others) == 0 {
		delete(f.byID, id)
		return
	}
	f.byID[id] = others
}

// of returns the requests that the claim id has in flight now.
func (f *inFlight[R]) of(id string) []R {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.byID[id])
}

package serve

import (
	"slices"
	"sync"
)

// attemptsInFlight tracks the acquire requests that the store has not responded to. A claim can have
// several, because a caller may repeat its request with the same id.
type attemptsInFlight struct {
	mu   sync.Mutex
	byID map[string][]chan struct{} // guarded by mu; each channel is closed when its attempt has returned
}

// add records an attempt for the claim id. The caller must pass the result to remove.
func (f *attemptsInFlight) add(id string) (returned chan struct{}) {
	returned = make(chan struct{})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.byID[id] = append(f.byID[id], returned)
	return returned
}

func (f *attemptsInFlight) remove(id string, returned chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(returned)
	others := slices.DeleteFunc(f.byID[id], func(c chan struct{}) bool { return c == returned })
	if len(others) == 0 {
		delete(f.byID, id)
		return
	}
	f.byID[id] = others
}

// of returns a channel for each attempt that the claim id has in flight now.
func (f *attemptsInFlight) of(id string) []chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.byID[id])
}

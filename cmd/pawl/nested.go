package main

import (
	"context"
	"encoding/json"
	"os"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/cmd/pawl/internal/view"
	"github.com/pawlock/pawl/driver"
)

// An outerLock is an entry of PAWL_LOCKS: a lock that an enclosing pawl run holds.
type outerLock struct {
	Lock    string `json:"lock"`
	Mode    string `json:"mode"` // "x" for exclusive, or "s" for shared
	Holder  string `json:"holder"`
	Fence   uint64 `json:"fence"`
	Backend string `json:"backend"` // the store's URL, without a password
}

// outerLocks returns the entries of PAWL_LOCKS, outermost first. It returns nil if the variable is
// unset or not in pawl's format.
func outerLocks() []outerLock {
	var locks []outerLock
	if json.Unmarshal([]byte(os.Getenv("PAWL_LOCKS")), &locks) != nil {
		return nil
	}
	return locks
}

// innermost returns the most recently acquired entry of PAWL_LOCKS for key.
func innermost(key string) (outerLock, bool) {
	var found outerLock
	ok := false
	for _, l := range outerLocks() {
		if l.Lock == key {
			found, ok = l, true
		}
	}
	return found, ok
}

// refuseDeadlock returns a failure if an enclosing pawl run holds one of keys. That run waits for this
// process, so waiting for its lock would deadlock. PAWL_LOCKS may still list a lock that is no longer
// held, so refuseDeadlock first confirms with the store that the holder exists.
func refuseDeadlock(s *store, keys []string) error {
	for _, key := range keys {
		for _, outer := range outerLocks() {
			if outer.Lock != key {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), storeerror.FirstResponseTimeout)
			h, err := find(ctx, s, key, outer.Holder)
			cancel()
			if err == nil && h != nil {
				return usage("%s is already held by an enclosing pawl run (PAWL_LOCKS, holder %s), so waiting would deadlock",
					plain.Quote(key), plain.Text(view.ShortID(*h)))
			}
		}
	}
	return nil
}

// wholeLine is the limit that makes Inspect return all holders and waiters.
const wholeLine = driver.MaxBlock

// find returns the holder of key with the given claim ID, or nil if there is none. It fails instead of
// using a response that may be stale, such as that of a replica.
func find(ctx context.Context, s *store, key, id string) (*pawl.Holder, error) {
	state, err := s.Inspect(ctx, key, driver.Query{Limit: wholeLine})
	if err != nil {
		return nil, err
	}
	for i := range state.Holders {
		if h := &state.Holders[i]; h.Held && !h.Foreign && h.ID == id {
			return h, nil
		}
	}
	return nil, nil
}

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
	"github.com/pawlock/pawl/internal/ctxvalue"
)

// An outerLock is one of PAWL_LOCKS: a lock that the caller runs under.
type outerLock struct {
	Lock    string `json:"lock"`
	Mode    string `json:"mode"` // x, or s if it is shared
	Holder  string `json:"holder"`
	Fence   uint64 `json:"fence"`
	Backend string `json:"backend"` // without password
}

// outerLocks reads PAWL_LOCKS, outermost first. It ignores entries that are not ours.
func outerLocks() []outerLock {
	var locks []outerLock
	if json.Unmarshal([]byte(os.Getenv("PAWL_LOCKS")), &locks) != nil {
		return nil
	}
	return locks
}

// innermost returns the lock of PAWL_LOCKS on key that was acquired last.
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

// refuseDeadlock returns a failure if this process already runs under one of keys,
// because it would wait for itself. The variable may be older than the lock, so it first
// checks that the holder is still there.
func (p *program) refuseDeadlock(s *store, keys []string) error {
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

// wholeLine asks Inspect for all there is.
const wholeLine = driver.MaxBlock

// find returns the claim of key that holds under the ID id, nil if none does. No replica answers.
func find(ctx context.Context, s *store, key, id string) (*pawl.Holder, error) {
	state, err := s.Inspect(ctxvalue.RequireCurrent(ctx), key, wholeLine)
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

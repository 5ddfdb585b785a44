package main

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
)

// leases are the locks of one command: one, or several with --also. If one of them is
// lost, all are lost.
type leases struct {
	pawl.MultiLease // in the order of the command line: the first is that of LOCK
	store           *store
}

// take acquires the locks that r asks for, all of them or none.
func take(ctx context.Context, c *pawl.Client, r request) (pawl.MultiLease, error) {
	locks := make([]*pawl.Lock, len(r.keys))
	for i, key := range r.keys {
		locks[i] = lockOf(c, r, key)
	}
	acquire := (*pawl.Multi).Acquire
	if r.wait == 0 {
		acquire = (*pawl.Multi).TryAcquire
	}
	held, err := acquire(c.Multi(locks...), ctx)
	if err != nil {
		return nil, err
	}
	all := make(pawl.MultiLease, len(r.keys))
	for i, key := range r.keys {
		all[i] = held.Lease(key)
	}
	return all, nil
}

func lockOf(c *pawl.Client, r request, key string) *pawl.Lock {
	switch {
	case r.every > 0:
		return c.Once(key, r.every).Lock()
	case r.shared:
		return c.ReadLock(key)
	case r.slots > 1:
		return c.Semaphore(key, r.slots)
	}
	return c.Mutex(key)
}

// first returns the lease of LOCK itself.
func (ls *leases) first() *pawl.Lease { return ls.MultiLease[0] }

// ttl returns for how long the store keeps the locks without a renewal.
func (ls *leases) ttl() time.Duration { return ls.store.seen().claim.TTL }

// outer returns the locks as PAWL_LOCKS has them.
func (ls *leases) outer() []outerLock {
	locks := make([]outerLock, len(ls.MultiLease))
	for i, l := range ls.MultiLease {
		locks[i] = outerLock{l.Key(), mode(l), l.ID(), l.Token().Number, ls.store.name}
	}
	return locks
}

// fences returns the tokens of the locks, in their order.
func (ls *leases) fences() []uint64 {
	tokens := make([]uint64, len(ls.MultiLease))
	for i, l := range ls.MultiLease {
		tokens[i] = l.Token().Number
	}
	return tokens
}

// environment returns the environment of the command. It is ours, with the identity of
// this lock instead of an outer one.
func (ls *leases) environment(scrub bool) []string {
	lease := ls.first()
	locks, _ := json.Marshal(append(outerLocks(), ls.outer()...)) // strings and numbers: it can't fail
	own := []string{
		"PAWL_LOCK=" + lease.Key(),
		"PAWL_MODE=" + mode(lease),
		"PAWL_FENCE=" + strconv.FormatUint(lease.Token().Number, 10),
		"PAWL_HOLDER=" + lease.ID(),
		"PAWL_TTL_MS=" + strconv.FormatInt(ls.ttl().Milliseconds(), 10),
		"PAWL_BACKEND=" + ls.store.name,
		"PAWL_LOCKS=" + string(locks),
	}
	drop := []string{}
	if scrub {
		drop = append(drop, open.Secrets()...)
		if os.Getenv("PAWL_URL") != "" {
			own = append(own, "PAWL_URL="+ls.store.name)
		}
	}
	for _, entry := range own {
		name, _, _ := strings.Cut(entry, "=")
		drop = append(drop, name)
	}
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains(drop, name)
	})
	return append(env, own...)
}

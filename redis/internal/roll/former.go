package roll

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl/redis/internal/failure"
)

// After a failover, a pooled connection can still lead to the old master. The new master grants on the
// client's word that its leases end there, so a renewal on the old one would give two holders.
//
// A promoted master therefore names its predecessor in each greeting. The client passes that ID with its
// requests, and the predecessor answers them with READONLY. The Redis library then closes
// that connection, and the request is repeated on another.
//
// A shard can begin as the copy of another, so the rule is off on Cluster. A plain client can't see a sharding
// proxy. It takes the old master for a shard if new connections reach it too, while the successor still answers for
// its own roll. An address that leads to both by turns looks the same. Node's own client has one connection, and
// needs no such rule.

// formerLife is how long the client refuses a master after its successor has last named it. It covers
// CUT_OFF in succession.lua. It ends, because an operator may switch the address back.
const formerLife = 10 * time.Second

// A formerMaster is the master that the client refuses, if any. It has no clock or I/O.
type formerMaster struct {
	id    string
	slot  uint16 // of the roll on which its successor has named it
	until time.Duration

	shards map[string]bool // the IDs that have turned out to be shards beside their successor
}

// note records that the master of the roll in slot has replaced the master id, which may be "".
func (f *formerMaster) note(id string, slot uint16, now time.Duration) {
	if id != "" && !f.shards[id] {
		f.id, f.slot, f.until = id, slot, now+formerLife
	}
}

// refused returns the ID of the master that must refuse requests now, or "".
func (f *formerMaster) refused(now time.Duration) string {
	if now >= f.until || f.shards[f.id] {
		return ""
	}
	return f.id
}

// excuse records that the master id is a shard.
func (f *formerMaster) excuse(id string) {
	if f.shards == nil {
		f.shards = map[string]bool{}
	}
	f.shards[id] = true
}

// refusing returns a with a ticket that makes the master id refuse the request. id may be "".
func (a Admission) refusing(id string) Admission {
	if id != "" {
		a.Tickets += " not:" + id
	}
	return a
}

// refuses reports whether id is that of the former master.
func (r *Client) refuses(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return id != "" && id == r.former.refused(r.now())
}

// noteFormer records the predecessor that a greeting on s has named.
func (r *Client) noteFormer(s *session, id string) {
	if r.opts.Sharded { // a shard can begin as the copy of another, and a slot map routes each request
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.former.note(id, s.slot, r.now())
}

// hasHitAShard reports whether err is the refusal of the master id, and that master is in fact a shard.
// The request should then be repeated.
//
// A client can't see a sharding proxy, behind which a shard may begin as the copy of another. But the
// refusal has come on new connections too, so the address leads to that master for this request. If it
// also leads to another master for the successor's roll, it routes by key.
func (r *Client) hasHitAShard(ctx context.Context, id string, err error) bool {
	if !errors.Is(err, failure.ErrReplaced) {
		return false
	}
	r.mu.Lock()
	successor := Place{Slot: r.former.slot}
	r.mu.Unlock()

	owner, _, err := r.store.Lookup(ctx, successor, nil)
	if err != nil || owner == id {
		return false
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.former.excuse(id)
	return true
}

package redis

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// checkLife is how long the result of rights.lua, the permission check, is cached. Server settings
// can change while clients run.
const checkLife = time.Minute

// maxCheckWait is how long an acquire waits for the permission check (rights.lua) that a concurrent
// acquire has started, before it runs its own.
const maxCheckWait = 500 * time.Millisecond

func (c *clock) recentlyChecked() bool {
	at := c.checked.Load()
	return at != nil && time.Since(*at) < checkLife
}

// learnClock returns the clock of the server that owns keys. It runs rights.lua before the first
// request with a deadline, and again after checkLife.
func (b *backend) learnClock(ctx context.Context, keys keys) (*clock, error) {
	clock := b.clockOf(ctx, keys)
	end, hasDeadline := ctx.Deadline()
	if !hasDeadline || clock.recentlyChecked() {
		return clock, nil
	}

	// rights.lua costs more than acquiring a lock, so concurrent acquires share one call. They wait
	// for it only briefly, because its connection may be dead. If it fails, each acquire runs its
	// own, because the failure may be specific to one key.
	if clock.check.Begin() {
		defer clock.check.End()
	} else {
		clock.check.Wait(ctx, min(time.Until(end)/4, maxCheckWait))
	}
	if clock.recentlyChecked() {
		return clock, nil
	}

	if err := driver.Late(ctx); err != nil {
		return nil, err
	}
	sent := time.Now()
	r, err := b.run(ctx, rightsScript, keys, returnName)
	if err != nil {
		return nil, failure.Refused(err) // only the check was sent, so the acquire had no effect
	}
	return b.readRights(ctx, keys, r, sent)
}

// readRights applies r, the reply of rights.lua to a request that was sent at sent. It returns the clock
// of the server that owns keys.
func (b *backend) readRights(ctx context.Context, keys keys, r *reply, sent time.Time) (*clock, error) {
	// Without the server's time, a request can't carry a deadline, and could be granted after its
	// sender gave up.
	now := time.UnixMicro(r.int())
	evicts := r.more() && r.values[0] == int64(1)
	if evicts {
		r.int()
	}
	if r.atList() { // the lock's name as the server got it, which shows whether a hook renames keys
		b.renames.compare(keys.lock, r.list().string())
	}
	if r.more() { // the commands that the user may not run: it must get no lock that it can't renew
		return nil, missingPermissions(r)
	}
	if r.err != nil {
		return nil, fmt.Errorf("%w: %w", driver.ErrRefused, r.err)
	}

	clock := b.clockOf(ctx, keys) // the request may have revealed another server
	if clock.home == "" && b.sharded {
		return nil, fmt.Errorf("%w: the cluster is moving the key", driver.ErrRefused)
	}
	clock.learn(sent, now, false)
	clock.evicts.Store(evicts)
	clock.checked.Store(&sent)
	return clock, nil
}

// missingPermissions returns the permission error for the denied commands that r lists.
func missingPermissions(r *reply) error {
	var rights []string
	for r.more() {
		if right := "+" + r.string(); !slices.Contains(rights, right) {
			rights = append(rights, right)
		}
	}
	return fmt.Errorf("%w: %w: the user lacks permissions that locks need: run ACL SETUSER name %s (docs/stores/redis.md lists all permissions, and the keys that they must cover); if the user already has them, look for rename-command",
		driver.ErrRefused, fs.ErrPermission, strings.Join(rights, " "))
}

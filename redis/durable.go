package redis

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// A Durability specifies where a grant or renewal must be stored before it succeeds. The
// zero value waits for neither replicas nor disk.
//
// It makes losing a lock in a failover or crash less likely, but not impossible: a
// different replica may be promoted, or the lock may have expired by the replica's clock.
// Releases don't wait for replicas. If a release is lost, the lock reappears until its TTL
// expires.
//
// If duplicates of one acquire request can arrive through several clients, as with several
// instances of package serve, set a Durability on all of them or on none. Otherwise one
// client may roll back a grant that another has already reported.
type Durability struct {
	// Replicas is the number of replicas that must acknowledge the write. Default 0.
	Replicas int

	// Disk requires the write to be in the append-only file of the server and of that many
	// replicas. It needs Redis 7.2 or later, with appendonly yes. Default false.
	Disk bool

	// Timeout limits the wait. It is capped at a third of the TTL, and at two thirds of the
	// time until the request's deadline. Default a tenth of the TTL, at least 50ms and at most
	// 1s.
	Timeout time.Duration
}

// A DurabilityError reports that a grant or renewal did not reach the required [Durability]
// in time.
//
// A grant is normally rolled back, and the error then matches [driver.ErrRefused] with errors.Is.
// The following writes are not rolled back. They may have restarted the TTL, but the caller must
// not rely on that:
//   - a renewal
//   - a grant that a duplicate of the same lock request may also have received
//   - a shared grant, if the key has been granted again since
type DurabilityError struct {
	Asked    Durability
	Replicas int  // the number of replicas that acknowledged the write
	Disk     bool // whether the write is on the server's disk, if that was required
	Undone   bool // whether the write was rolled back
}

// Error implements the error interface.
func (e *DurabilityError) Error() string {
	if e.Asked.Disk {
		return fmt.Sprintf("not durable: written to disk by the server (%v) and by %d of %d replicas", e.Disk, e.Replicas, e.Asked.Replicas)
	}
	return fmt.Sprintf("not durable: acknowledged by %d of %d replicas", e.Replicas, e.Asked.Replicas)
}

// Is matches [driver.ErrRefused] if the write was rolled back.
func (e *DurabilityError) Is(target error) bool { return target == driver.ErrRefused && e.Undone }

// validate returns a *driver.FieldError if a field of d is negative.
func (d Durability) validate() error {
	switch {
	case d.Replicas < 0:
		return &driver.FieldError{Field: "Durability.Replicas", Why: fmt.Sprintf("is %d: it must be 0 or more", d.Replicas)}
	case d.Timeout < 0:
		return &driver.FieldError{Field: "Durability.Timeout", Why: fmt.Sprintf("is %v: it must be positive", d.Timeout)}
	}
	return nil
}

// waitTimeout returns the timeout of WAIT or WAITAOF for a claim with the given TTL.
func (d Durability) waitTimeout(ctx context.Context, ttl time.Duration) time.Duration {
	timeout := d.Timeout
	if timeout == 0 {
		timeout = min(max(ttl/10, 50*time.Millisecond), time.Second)
	}
	timeout = min(timeout, ttl/3)
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)*2/3) // leave time to roll the write back
	}
	return max(timeout, time.Millisecond) // Redis treats 0 as no timeout
}

// durably calls f, which acquires or renews c, and then waits until the write is durable. f must
// use the connection that it is given: WAIT and WAITAOF cover only the writes of their own
// connection, and would report success without waiting for a write on another.
func (b *backend) durably(ctx context.Context, c driver.Claim, k keys, f func(Evaluator) (driver.Grant, error)) (driver.Grant, error) {
	conn, err := b.node.Pin(ctx, k.lock)
	if err != nil {
		return driver.Grant{}, failure.Refused(err)
	}
	defer conn.Close()

	isNewGrant := c.Grant.Token == 0
	if b.waitUnavailable.Load() && isNewGrant { // see rollBack
		if err := b.durability.tryWait(ctx, conn); err != nil {
			return driver.Grant{}, failure.Refused(b.durability.cannotWait(err))
		}
		b.waitUnavailable.Store(false)
	}

	g, err := f(conn)
	if err != nil {
		return g, err
	}

	notDurable, waitErr := b.await(ctx, conn, c.TTL)
	alreadyHeld := c.Downgrade || c.Grant.Token == g.Token // the caller has this grant, so it must not be rolled back
	switch {
	case waitErr == nil && notDurable == nil:
		return g, nil
	case waitErr != nil && failure.Code(waitErr) == "": // the server did not respond, so it is unknown whether the write is durable
		return driver.Grant{}, fmt.Errorf("waiting for replicas: %w", waitErr)
	case !alreadyHeld:
		return driver.Grant{}, b.rollBack(ctx, conn, k, g, notDurable, waitErr)
	case waitErr != nil: // not wrapped, because its type could say that nothing was done
		return driver.Grant{}, fmt.Errorf("waiting for replicas: %v", waitErr)
	}
	return driver.Grant{}, notDurable
}

// rollBack undoes g, a new grant that is not durable, and returns the error of its acquire. Either the
// wait has timed out with notDurable, or the server has rejected it with waitErr.
func (b *backend) rollBack(ctx context.Context, conn Conn, k keys, g driver.Grant, notDurable *DurabilityError, waitErr error) error {
	undone, err := b.undo(ctx, conn, k, g)
	if err != nil {
		return fmt.Errorf("undo a grant that is not durable: %v", err)
	}
	if waitErr == nil {
		notDurable.Undone = undone
		return notDurable
	}

	err = b.durability.cannotWait(waitErr)
	switch {
	case undone:
		return failure.Refused(err)
	case driver.Final(err):
		// The grant is still in the store, so the caller must withdraw it. It would not do that after a
		// permanent error (see driver.Final), which means that nothing was done. Hide the error's type,
		// so that the outcome counts as unknown. The next attempt tests WAIT before it writes anything,
		// and returns the permanent error then.
		b.waitUnavailable.Store(true)
		return fmt.Errorf("waiting for replicas: %v", err)
	}
	return err
}

// tryWait checks that WAIT or WAITAOF works, by sending it with a replica count of 0.
func (d Durability) tryWait(ctx context.Context, conn Conn) (err error) {
	if d.Disk {
		_, _, err = conn.WaitAOF(ctx, 0, time.Millisecond)
	} else {
		_, err = conn.Wait(ctx, 0, time.Millisecond)
	}
	return err
}

// await waits until the writes on conn have reached the required replicas and disks. It returns a
// *DurabilityError if that times out.
func (b *backend) await(ctx context.Context, conn Conn, ttl time.Duration) (*DurabilityError, error) {
	d := *b.durability
	e := &DurabilityError{Asked: d}
	var err error
	if d.Disk {
		e.Disk, e.Replicas, err = conn.WaitAOF(ctx, d.Replicas, d.waitTimeout(ctx, ttl))
	} else {
		e.Replicas, err = conn.Wait(ctx, d.Replicas, d.waitTimeout(ctx, ttl))
	}
	if err != nil {
		return nil, err
	}

	durable := e.Replicas >= d.Replicas && e.Disk == d.Disk
	if durable {
		return nil, nil
	}
	return e, nil
}

// undo rolls back a grant that has not been reported to the caller, and reports whether it is gone.
func (b *backend) undo(ctx context.Context, conn Conn, k keys, g driver.Grant) (bool, error) {
	const keep, receipt = 0, ""
	var r *reply
	err := b.withCounter(ctx, conn, g.Holder, k, func(k keys) (err error) {
		lastToken := g.Token + uint64(g.Block) - 1
		args := []any{g.Holder, g.Token, keep, receipt, lastToken}
		if b.shortens(k) {
			args = append(args, shortLife(g.Holder, false))
		}
		r, err = b.runOn(ctx, conn, releaseScript, k, args...)
		return err
	})
	if err != nil {
		return false, err
	}

	switch code := r.int(); {
	case code == codeHeld:
		// The grant stays, because the key has been granted again since, to another claim or to a
		// duplicate of this request. A duplicate may have reported the grant to the holder.
		return false, r.err
	case code == codeDone, code == codeLost, r.err != nil:
		return true, r.err
	default:
		return false, r.unknown(code)
	}
}

// cannotWait adds advice to err if it shows that WAIT or WAITAOF is denied or unavailable.
func (d Durability) cannotWait(err error) error {
	text := err.Error()
	if failure.Code(err) == "NOPERM" {
		return fmt.Errorf("%w: Durability needs the permission +wait, or +waitaof for Disk (%w)", fs.ErrPermission, err)
	}
	if !d.Disk && strings.Contains(text, "unknown command") {
		return fmt.Errorf("%w: the server has no WAIT command: enable it, or leave out Durability.Replicas (%w)", driver.ErrUnsupported, err)
	}
	if strings.Contains(text, "unknown command") || strings.Contains(text, "WAITAOF cannot be used") {
		return fmt.Errorf("%w: the server can't confirm writes to disk: that needs Redis 7.2 and appendonly yes (%w)", driver.ErrUnsupported, err)
	}
	return err
}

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

// A Durability says where a grant or a renewal has to have arrived before it
// counts. The zero value asks for nothing.
//
// It makes the loss of a lock by a failover or a crash less likely, but not impossible.
// Another replica may be promoted, or the lock may have expired by the clock of the
// replica. Nobody waits for the replicas after a release: if a release is lost, the lock
// comes back until its TTL is over.
//
// If copies of one acquire can come through several clients, as with several servers of
// package serve, give a Durability to all of them or to none. Otherwise one client may
// take back a grant that another has reported.
type Durability struct {
	// Replicas is how many replicas have to have acknowledged it. Default 0.
	Replicas int

	// Disk asks for it to be in the append-only file of the server, and of as
	// many replicas. Redis 7.2 can do that, with appendonly yes. Default false.
	Disk bool

	// Timeout bounds the wait. It is cut to a third of the TTL, and to a part of
	// the time that the caller has. Default a tenth of the TTL, at least 50ms and
	// at most 1s.
	Timeout time.Duration
}

// A DurabilityError says that a grant or a renewal was not acknowledged where it
// had to be, in time. A grant was taken back, and errors.Is(err,
// driver.ErrRefused) holds. A renewal was not, and neither was a grant that another
// request of the claim may have got too: the TTL may have been restarted, and the
// caller must not count on it. Nor was a share, if the key has had a later grant.
type DurabilityError struct {
	Asked    Durability
	Replicas int  // that have acknowledged it
	Disk     bool // whether the server has it on disk, if that was asked for
	Undone   bool // nothing is left of it
}

// Error implements the error interface.
func (e *DurabilityError) Error() string {
	if e.Asked.Disk {
		return fmt.Sprintf("not durable: on disk at the server (%v) and %d of %d replicas", e.Disk, e.Replicas, e.Asked.Replicas)
	}
	return fmt.Sprintf("not durable: acknowledged by %d of %d replicas", e.Replicas, e.Asked.Replicas)
}

// Is makes errors.Is(err, driver.ErrRefused) hold for what was undone.
func (e *DurabilityError) Is(target error) bool { return target == driver.ErrRefused && e.Undone }

// validate returns a *driver.FieldError for what can't be waited for.
func (d Durability) validate() error {
	switch {
	case d.Replicas < 0:
		return &driver.FieldError{Field: "Durability.Replicas", Why: fmt.Sprintf("is %d: it must be 0 or more", d.Replicas)}
	case d.Timeout < 0:
		return &driver.FieldError{Field: "Durability.Timeout", Why: fmt.Sprintf("is %v: it must be positive", d.Timeout)}
	}
	return nil
}

// patience returns how long to wait for a write of this TTL. Some of the caller's
// time is left to undo it. It is never 0, which would be for ever.
func (d Durability) patience(ctx context.Context, ttl time.Duration) time.Duration {
	p := d.Timeout
	if p == 0 {
		p = min(max(ttl/10, 50*time.Millisecond), time.Second)
	}
	p = min(p, ttl/3)
	if deadline, ok := ctx.Deadline(); ok {
		p = min(p, time.Until(deadline)*2/3)
	}
	return max(p, time.Millisecond)
}

// durably calls f, which asks for a grant of c, and has what it wrote
// acknowledged. The server counts what came over one connection, so that f must
// use the one that it gets: any other would be told that all is well.
func (b *backend) durably(ctx context.Context, c driver.Claim, k keys, f func(Evaluator) (driver.Grant, error)) (driver.Grant, error) {
	conn, err := b.node.Pin(ctx, k.lock)
	if err != nil {
		return driver.Grant{}, failure.Refused(err)
	}
	defer conn.Close()
	if b.waitless.Load() && c.Grant.Token == 0 {
		if err := b.durability.tryWait(ctx, conn); err != nil {
			return driver.Grant{}, failure.Refused(b.durability.cannotWait(err))
		}
		b.waitless.Store(false)
	}
	g, err := f(conn)
	if err != nil {
		return g, err
	}
	short, err := b.await(ctx, conn, c.TTL)
	switch {
	case err == nil && short == nil:
		return g, nil
	case err != nil && failure.Code(err) == "":
		return driver.Grant{}, fmt.Errorf("waiting for replicas: %w", err) // it may or may not last
	case c.Downgrade, c.Grant.Token == g.Token: // it is not ours to take back
		if err == nil {
			return driver.Grant{}, short
		}
		return driver.Grant{}, fmt.Errorf("waiting for replicas: %v", err)
	}
	undone, undoing := b.undo(ctx, conn, k, g)
	switch {
	case undoing != nil:
		return driver.Grant{}, fmt.Errorf("undo a grant that is not durable: %v", undoing)
	case err == nil:
		short.Undone = undone
		return driver.Grant{}, short
	}
	switch err = b.durability.cannotWait(err); {
	case undone:
		err = failure.Refused(err)
	case driver.Final(err):
		// A final error says that nothing was done, so the caller would not withdraw the grant
		// that has stayed. Its next attempt gets the final error, before anything is written.
		b.waitless.Store(true)
		err = fmt.Errorf("waiting for replicas: %v", err)
	}
	return driver.Grant{}, err
}

// tryWait sends the command that d needs, and waits for no replica.
func (d Durability) tryWait(ctx context.Context, conn Conn) (err error) {
	if d.Disk {
		_, _, err = conn.WaitAOF(ctx, 0, time.Millisecond)
	} else {
		_, err = conn.Wait(ctx, 0, time.Millisecond)
	}
	return err
}

// await waits until what conn wrote has arrived where it has to. It returns a
// *DurabilityError if it has not, in time.
func (b *backend) await(ctx context.Context, conn Conn, ttl time.Duration) (*DurabilityError, error) {
	d := *b.durability
	e := &DurabilityError{Asked: d}
	var err error
	if d.Disk {
		e.Disk, e.Replicas, err = conn.WaitAOF(ctx, d.Replicas, d.patience(ctx, ttl))
	} else {
		e.Replicas, err = conn.Wait(ctx, d.Replicas, d.patience(ctx, ttl))
	}
	if err != nil || e.Replicas >= d.Replicas && e.Disk == d.Disk {
		return nil, err
	}
	return e, nil
}

// undo takes back a grant that nobody has been told of, and reports whether it is gone. The grant
// stays if the key has had another grant since, or a repeat of this one. The holder may know of a repeat.
func (b *backend) undo(ctx context.Context, conn Conn, k keys, g driver.Grant) (bool, error) {
	const keep, receipt = 0, ""
	var r *reply
	err := b.withCounter(ctx, conn, g.Holder, k, func(k keys) (err error) {
		args := []any{g.Holder, g.Token, keep, receipt, g.Token + uint64(g.Block) - 1}
		if b.shortens(k) {
			args = append(args, shortLife(ctx, g.Holder))
		}
		r, err = b.runOn(ctx, conn, releaseScript, k, args...)
		return err
	})
	if err != nil {
		return false, err
	}
	code := r.int()
	if r.err == nil && code != codeDone && code != codeLost && code != codeHeld {
		return false, r.unknown(code)
	}
	return code != codeHeld, r.err
}

// cannotWait is the error for a server that does not do what it takes to wait.
func (d Durability) cannotWait(err error) error {
	text := err.Error()
	if failure.Code(err) == "NOPERM" {
		return fmt.Errorf("%w: Durability needs the right +wait, or +waitaof for Disk (%w)", fs.ErrPermission, err)
	}
	if !d.Disk && strings.Contains(text, "unknown command") {
		return fmt.Errorf("%w: the server has no WAIT command: enable it, or leave out Durability.Replicas (%w)", driver.ErrUnsupported, err)
	}
	if strings.Contains(text, "unknown command") || strings.Contains(text, "WAITAOF cannot be used") {
		return fmt.Errorf("%w: the server can't tell what is on disk: it takes Redis 7.2 and appendonly yes (%w)", driver.ErrUnsupported, err)
	}
	return err
}

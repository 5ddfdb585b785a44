// Package file keeps locks in a directory of one machine. Processes that use
// the same directory exclude each other, without a server.
//
// # What it promises
//
//   - Among all processes under one kernel that use the directory, containers
//     included: locks are exclusive, waiters are served in order of arrival, and
//     fencing tokens rise.
//   - If a process is killed with kill -9, the record is as it was before the
//     operation, or as it should be after it. A token is on disk before the grant
//     with it returns. So tokens go on rising after a crash of the machine, even if
//     its wall clock is wrong afterwards.
//   - Claims expire on the boot clock, which counts the time that the machine
//     sleeps, and which nobody can set. A reboot ends the claims of the processes that it has
//     ended.
//   - Periods, detached leases and the claims of package serve are persistent, and outlive a
//     reboot or a power cut: see [driver.Claim].Persist. After a reboot, a period goes on by
//     the wall clock. A claim whose holder may still work counts only the time since the boot, so
//     a wrong wall clock never gives two holders. Versions before 0.4.0 refuse a key that has a
//     persistent claim.
//   - If a waiting process is killed, it loses its place at once. If a holder is
//     killed, its claim stays until the TTL ends, because processes that it started
//     may still work.
//   - A damaged record is an error that names the file, never a free lock.
//
// # What it does not promise
//
//   - It is for local file systems only. On a shared file system nobody can know
//     whether two machines, or a machine and its guest, exclude each other. New
//     refuses those that it recognises: NFS, SMB, 9P, FUSE and others. The file
//     system must have hard links.
//   - If you delete the directory, or a record in it, you free locks that are in
//     use. The holders learn that only when they renew. New tokens are above the old
//     ones only if the wall clock is right.
//   - If a process is stopped in the middle of an operation (SIGSTOP, a debugger),
//     others can't use that key until it goes on or dies. They get an error, and
//     nobody gets the lock.
//   - The directory is created for its owner alone (0700). Several users can share
//     locks in a directory of their group (2770). Everybody who may write to the
//     directory can take, break and damage every lock in it.
//   - A disk that lies about flushes can lose tokens. A disk that writes only half
//     of a sector of 512 bytes damages the record.
//
// Each key has a record of 4 KiB or more, with at most 1 GiB of claims.
// When new records are made, those that nobody
// has used for a day are removed, some hundred at a time. Their tokens are remembered. On
// Windows they stay.
//
// # When a record is damaged
//
// Every operation on its key returns a [*DamageError] until you move the file away. Then
// the claims in it are forgotten. So first stop the programs that use the key, or wait
// for the longest of their TTLs.
package file

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/backlog"
	"github.com/pawlock/pawl/internal/flock"
	"github.com/pawlock/pawl/internal/linejson"
)

type backend struct {
	dir   string
	clock clock
	alive presence
	flush func(*os.File) error // writes a file's data to disk

	crowds  crowds
	parser  parser
	waiting sync.Map // by the ID of each claim in Wait: a channel that is closed when it returns
	watcher watcher
	watch   func(path string) (changed <-chan struct{}, stop func()) // the watcher's method
}

// New returns a backend on dir. If dir does not exist, New creates it with its parents.
// New fails if dir is not a directory, if it can't be read, or if its file system is not
// local or does not support locks.
func New(dir string) (driver.Backend, error) {
	c, err := newClock()
	if err != nil {
		return nil, fmt.Errorf("file: %w", err)
	}
	return open(dir, c)
}

func open(dir string, c clock) (driver.Backend, error) {
	dir, err := makeDir(dir)
	if err != nil {
		return nil, fmt.Errorf("file: %w", err)
	}
	b := &backend{dir: dir, clock: c, alive: presence{dir: dir}, flush: flock.SyncData}
	b.watch = b.watcher.watch
	return b, nil
}

// Traits implements driver.Backend.
func (*backend) Traits() driver.Traits {
	return driver.Traits{
		Name:      "file",
		Fencing:   true,
		Durable:   true,
		Fair:      true,
		Counting:  true,
		Blocks:    true,
		Downgrade: true,
		MinTTL:    10 * time.Millisecond,
		MaxTTL:    365 * 24 * time.Hour,

		ConcurrentAttempts: 64,
		BatchesByKey:       true,
	}
}

// Close implements driver.Backend. Claims that wait or hold stay until their TTL ends.
func (b *backend) Close() error {
	return errors.Join(b.alive.leave(), b.watcher.close())
}

// Acquire implements driver.Backend.
func (b *backend) Acquire(ctx context.Context, c driver.Claim) (g driver.Grant, err error) {
	if err := linejson.Validate(c, b.Traits()); err != nil {
		return driver.Grant{}, err
	}
	err = b.submit(ctx, c.Key, &request{acquires: c.ID, op: func(l *line, e *backlog.Edit, _ driver.Instant) (err error) {
		if err := driver.Late(ctx); err != nil {
			return err
		}
		b.dropDead(l)
		g, err = e.Acquire(c)
		if c.Queue && errors.Is(err, driver.ErrHeld) {
			l.presence[c.ID] = b.alive.name()
		}
		return err
	}})
	if err != nil {
		return driver.Grant{}, err
	}
	return g, nil
}

// Renew implements driver.Backend.
func (b *backend) Renew(ctx context.Context, c driver.Claim) (g driver.Grant, err error) {
	if err := driver.ValidateTTL("TTL", c.TTL, b.Traits()); err != nil {
		return driver.Grant{}, err
	}
	err = b.submit(ctx, c.Key, &request{op: func(l *line, _ *backlog.Edit, now driver.Instant) (err error) {
		g, err = l.Renew(c, now)
		return err
	}})
	return g, err
}

// Release implements driver.Backend.
func (b *backend) Release(ctx context.Context, c driver.Claim) error {
	return b.submit(ctx, c.Key, &request{op: func(l *line, e *backlog.Edit, _ driver.Instant) error {
		err := e.Release(c)
		if c.Keep > 0 {
			l.persistKept(c.ID)
		}
		return err
	}})
}

// Revoke implements driver.Backend.
func (b *backend) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	return b.submit(ctx, key, &request{op: func(l *line, _ *backlog.Edit, now driver.Instant) error { return l.Revoke(id, n, now) }})
}

// refused marks err as one that came before anything was changed.
func refused(err error) error {
	if errors.Is(err, syscall.EROFS) {
		err = fmt.Errorf("%w: %w", os.ErrPermission, err) // another attempt does not help
	}
	return fmt.Errorf("%w: %w", driver.ErrRefused, err)
}

// Package certmagiclock gives any storage of [github.com/caddyserver/certmagic] the locks
// of pawl. Then one of your machines orders a certificate, and the others wait for it:
//
//	certmagic.Default.Storage = certmagiclock.New(certmagic.Default.Storage, client)
//
// If a machine dies while it gets a certificate, its lock is free after the TTL, by
// default after 30 seconds.
//
// certmagic can't be told of a lost lock until its next attempt. If a lock is lost in the
// middle of one, two machines may order the same certificate. That does no damage, but it
// counts for the limits of the certificate authority.
package certmagiclock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/pawlock/pawl"
)

// Storage is a [certmagic.Storage] with locks of its own. Everything else is done by the
// storage within it.
type Storage struct {
	certmagic.Storage
	client *pawl.Client
	held   sync.Map // name of a lock → *entry
}

// certmagic asks for these by a type assertion.
var (
	_ certmagic.TryLocker        = (*Storage)(nil)
	_ certmagic.LockLeaseRenewer = (*Storage)(nil)
)

// New returns s with locks in the store of client. The key of a lock is certmagic/ and the
// name that certmagic gives it.
func New(s certmagic.Storage, client *pawl.Client) *Storage {
	return &Storage{Storage: s, client: client}
}

// An entry lasts from Lock to Unlock, even if the lock is lost in between. certmagic unlocks
// by name. So until then no other goroutine here gets a lock of this name: the Unlock of
// the first would release it.
type entry struct {
	lease atomic.Pointer[pawl.Lease]
	over  chan struct{} // closed by Unlock
}

// Lock waits for the lock until ctx ends.
func (s *Storage) Lock(ctx context.Context, name string) error {
	h := &entry{over: make(chan struct{})}
	for {
		first, busy := s.held.LoadOrStore(strings.Clone(name), h)
		if !busy {
			lease, err := s.mutex(name).Acquire(ctx)
			return s.begin(name, h, lease, err)
		}
		select {
		case <-first.(*entry).over:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// TryLock makes one attempt, and reports whether it got the lock.
func (s *Storage) TryLock(ctx context.Context, name string) (bool, error) {
	h := &entry{over: make(chan struct{})}
	if _, busy := s.held.LoadOrStore(strings.Clone(name), h); busy {
		return false, nil
	}
	lease, err := s.mutex(name).TryAcquire(ctx)
	err = s.begin(name, h, lease, err)
	if errors.Is(err, pawl.ErrHeld) {
		return false, nil
	}
	return err == nil, err
}

// begin notes that h has lease, or that it could not be acquired.
func (s *Storage) begin(name string, h *entry, lease *pawl.Lease, err error) error {
	if err != nil {
		s.held.Delete(name)
		close(h.over)
		return err
	}
	h.lease.Store(lease)
	return nil
}

// Unlock releases the lock. A lock that was lost needs no release, so that is no error.
func (s *Storage) Unlock(ctx context.Context, name string) error {
	h, ok := s.held.LoadAndDelete(name)
	if !ok {
		return notHeld(name)
	}
	defer close(h.(*entry).over)
	if err := h.(*entry).lease.Load().Release(ctx); !errors.Is(err, pawl.ErrLost) {
		return err
	}
	return nil
}

// RenewLockLease is called by certmagic before each attempt to get a certificate. The
// client renews the lock anyway, for as long as this process lives, so the duration
// doesn't matter.
//
// Attempts go on for a month, with hours in between. If the lock was lost meanwhile,
// RenewLockLease waits for it like Lock. Then certmagic looks whether another machine has
// got the certificate.
func (s *Storage) RenewLockLease(ctx context.Context, name string, _ time.Duration) error {
	h, ok := s.held.Load(name)
	switch {
	case !ok:
		return notHeld(name)
	case h.(*entry).lease.Load().Valid():
		return nil
	}
	lease, err := s.mutex(name).Acquire(ctx)
	if err == nil {
		h.(*entry).lease.Store(lease)
	}
	return err
}

func (s *Storage) mutex(name string) *pawl.Lock { return s.client.Mutex("certmagic/" + name) }

func notHeld(name string) error {
	return fmt.Errorf("certmagiclock: %s is not locked by this process", name)
}

// String returns the text of the storage within. certmagic logs its storage, and some
// hide their passwords by this method.
func (s *Storage) String() string { return fmt.Sprint(s.Storage) }

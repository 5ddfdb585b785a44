package opening

import (
	"context"
	"iter"
	"sync"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// Lazy returns a backend that calls connect with each request, until that succeeds.
func Lazy(traits driver.Traits, connect func() (driver.Backend, error)) driver.Backend {
	return &lazy{traits: traits, connect: connect}
}

// A lazy backend connects with its first request. It is for client libraries that connect
// when they are made, and fail if the servers are down.
type lazy struct {
	traits  driver.Traits
	connect func() (driver.Backend, error)

	mu      sync.Mutex
	backend driver.Backend // guarded by mu: nil until connect has succeeded
	closed  bool           // guarded by mu
}

// get connects once more after a timeout, if the request has time left. The server or this machine
// may only have stood still for a moment, and a caller that does not wait has no other attempt.
func (l *lazy) get(ctx context.Context) (driver.Backend, error) {
	b, err := l.once()
	if workers.TimedOutEarly(ctx, err) {
		return l.once()
	}
	return b, err
}

func (l *lazy) once() (driver.Backend, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.backend != nil {
		return l.backend, nil
	}
	if l.closed {
		return nil, driver.ErrClosed
	}
	b, err := l.connect()
	if err == nil {
		l.backend = b
	}
	return b, err
}

// Acquire implements driver.Backend.
func (l *lazy) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	b, err := l.get(ctx)
	if err != nil {
		return driver.Grant{}, err
	}
	return b.Acquire(ctx, c)
}

// Wait implements driver.Backend.
func (l *lazy) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	b, err := l.get(ctx)
	if err != nil {
		return err
	}
	return b.Wait(ctx, c, h)
}

// Renew implements driver.Backend.
func (l *lazy) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	b, err := l.get(ctx)
	if err != nil {
		return driver.Grant{}, err
	}
	return b.Renew(ctx, c)
}

// Release implements driver.Backend.
func (l *lazy) Release(ctx context.Context, c driver.Claim) error {
	b, err := l.get(ctx)
	if err != nil {
		return err
	}
	return b.Release(ctx, c)
}

// Revoke implements driver.Backend.
func (l *lazy) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	b, err := l.get(ctx)
	if err != nil {
		return err
	}
	return b.Revoke(ctx, key, id, n)
}

// Inspect implements driver.Backend.
func (l *lazy) Inspect(ctx context.Context, key string, limit int) (driver.State, error) {
	b, err := l.get(ctx)
	if err != nil {
		return driver.State{}, err
	}
	return b.Inspect(ctx, key, limit)
}

// List implements driver.Backend.
func (l *lazy) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	b, err := l.get(ctx)
	if err != nil {
		return func(yield func(driver.Holder, error) bool) { yield(driver.Holder{}, err) }
	}
	return b.List(ctx, prefix)
}

// Traits implements driver.Backend.
func (l *lazy) Traits() driver.Traits { return l.traits }

// Close implements driver.Backend.
func (l *lazy) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.backend == nil {
		return nil
	}
	return l.backend.Close()
}

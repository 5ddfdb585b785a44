package opening

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/workers"
)

// Lazy returns a backend that connects on first use. Each request calls connect, until one call
// succeeds.
func Lazy(traits driver.Traits, connect func() (driver.Backend, error)) driver.Backend {
	return &lazy{traits: traits, connect: connect, turn: make(chan struct{}, 1)}
}

// A lazy backend connects on its first request. It is for client libraries whose constructors connect,
// and fail if the servers are down.
type lazy struct {
	traits  driver.Traits
	connect func() (driver.Backend, error)

	// A connect can take seconds. Other requests wait for turn instead of mu, so that they can give up
	// at their deadline. Otherwise they would pile up during an outage, and each need a withdrawal.
	turn    chan struct{}                  // full while a request connects; taken before mu
	backend atomic.Pointer[driver.Backend] // nil until connect has succeeded; written with mu held

	mu     sync.Mutex
	closed bool // guarded by mu
}

// get returns the connected backend, and connects first if necessary.
//
// If connecting times out while ctx has time left, get tries once more, because the server or this
// machine may only have been paused for a moment. The retry has to happen here: a caller that does not
// wait for the lock makes no second attempt.
func (l *lazy) get(ctx context.Context) (driver.Backend, error) {
	if b := l.backend.Load(); b != nil {
		return *b, nil
	}
	if err := l.awaitTurn(ctx); err != nil {
		return nil, err
	}
	defer func() { <-l.turn }()

	b, err := l.once()
	if workers.TimedOutEarly(ctx, err) {
		return l.once()
	}
	return b, err
}

// awaitTurn waits until no other request is connecting. It returns a refusal if ctx ends first.
func (l *lazy) awaitTurn(ctx context.Context) error {
	select {
	case l.turn <- struct{}{}:
		return nil // even if ctx is done, so that the caller learns why the connect fails
	default:
	}
	select {
	case l.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return retry.NotSent(fmt.Errorf("no connection yet: %w", context.Cause(ctx)))
	}
}

func (l *lazy) once() (driver.Backend, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b := l.backend.Load(); b != nil {
		return *b, nil
	}
	if l.closed {
		return nil, driver.ErrClosed
	}
	b, err := l.connect()
	if err == nil {
		l.backend.Store(&b)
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
func (l *lazy) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	b, err := l.get(ctx)
	if err != nil {
		return driver.State{}, err
	}
	return b.Inspect(ctx, key, q)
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
	if b := l.backend.Load(); b != nil {
		return (*b).Close()
	}
	return nil
}

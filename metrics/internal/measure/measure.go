// Package measure holds the code that the Prometheus and OpenTelemetry packages share.
package measure

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
)

// maxClasses limits the number of key classes, including the class "other", because each class adds
// time series.
const (
	maxClasses = 200
	other      = "other"
)

// Classes groups keys into a limited number of classes, because a time series for each key would
// cost too much.
type Classes struct {
	of    func(key string) string
	mu    sync.Mutex
	known map[string]string // maps each class to a copy of its name, which metrics can safely retain; guarded by mu
}

// NewClasses returns a Classes that uses the function of to get a key's class. If that function is
// nil, the class is the part of the key before the first '/' or ':'.
func NewClasses(of func(key string) string) *Classes {
	if of == nil {
		of = func(key string) string {
			if i := strings.IndexAny(key, "/:"); i >= 0 {
				return key[:i]
			}
			return key
		}
	}
	return &Classes{of: of, known: make(map[string]string)}
}

// Of returns key's class, and whether that class is seen for the first time. The class is "other" if
// the key has none, or if its class is new and the limit on classes has been reached.
func (c *Classes) Of(key string) (class string, added bool) {
	class = strings.ToValidUTF8(c.of(key), "\uFFFD") // Prometheus panics on a label that is not valid UTF-8
	class = strings.Map(harmless, class)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known[class] == "" && (class == "" || len(c.known) >= maxClasses-1) {
		class = other
	}
	if own, ok := c.known[class]; ok {
		return own, false
	}
	class = strings.Clone(class)
	c.known[class] = class
	return class, true
}

// harmless replaces control characters, which could control the terminal of someone who reads the
// metrics, or reverse the direction of the surrounding text.
func harmless(r rune) rune {
	if unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) {
		return unicode.ReplacementChar
	}
	return r
}

// Buckets returns the upper bounds of the histogram buckets, in seconds. They range from the
// latency of a fast store to the duration of a job that takes hours.
func Buckets() []float64 {
	return []float64{.001, .005, .025, .1, .5, 1, 2.5, 5, 7.5, 10, 20, 30, 60, 300, 1800, 7200}
}

// Results lists every value that [Result] can return.
var Results = [...]string{"acquired", "busy", "timeout", "canceled", "error"}

// Result returns the label for the outcome of an acquire, given the error that its caller gets.
func Result(err error) string {
	switch {
	case err == nil:
		return "acquired"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, context.Canceled):
		return "canceled"
	case errors.Is(err, driver.ErrHeld):
		return "busy"
	}
	return "error"
}

// BlockerAge returns for how long the holder that has made an acquire fail with err had held the lock. It
// reports false if err names no holder that is still working, or the caller has only cancelled.
func BlockerAge(err error) (time.Duration, bool) {
	held, ok := errors.AsType[*driver.HeldError](err)
	if !ok || errors.Is(err, context.Canceled) {
		return 0, false
	}
	h := held.Holder
	return h.Age, h.Held && !h.Done && h.Age >= 0
}

// LostReason returns why a lock was lost, or "" if err is not about a loss.
func LostReason(err error) string {
	lost := new(driver.LostError)
	switch {
	case errors.As(err, &lost):
		return lost.Reason
	case errors.Is(err, driver.ErrLost):
		return driver.Expired
	}
	return ""
}

// JoinObservers returns an Observer that passes each event to first, and then to next, which may be nil.
// first must set the callbacks of the seven events that are measured, and no others.
func JoinObservers(first pawl.Observer, next *pawl.Observer) *pawl.Observer {
	if next == nil {
		return &first
	}
	o := *next
	o.Acquiring = func(ctx context.Context, key string) {
		first.Acquiring(ctx, key)
		if next.Acquiring != nil {
			next.Acquiring(ctx, key)
		}
	}
	o.Acquired = func(ctx context.Context, lease *pawl.Lease, waited time.Duration, attempts int) {
		first.Acquired(ctx, lease, waited, attempts)
		if next.Acquired != nil {
			next.Acquired(ctx, lease, waited, attempts)
		}
	}
	o.NotAcquired = func(ctx context.Context, key string, waited time.Duration, err error) {
		first.NotAcquired(ctx, key, waited, err)
		if next.NotAcquired != nil {
			next.NotAcquired(ctx, key, waited, err)
		}
	}
	o.Renewed = func(lease *pawl.Lease, took, left time.Duration) {
		first.Renewed(lease, took, left)
		if next.Renewed != nil {
			next.Renewed(lease, took, left)
		}
	}
	o.RenewFailed = func(lease *pawl.Lease, err error, left time.Duration) {
		first.RenewFailed(lease, err, left)
		if next.RenewFailed != nil {
			next.RenewFailed(lease, err, left)
		}
	}
	o.Lost = func(lease *pawl.Lease, err *pawl.LostError) {
		first.Lost(lease, err)
		if next.Lost != nil {
			next.Lost(lease, err)
		}
	}
	o.Released = func(lease *pawl.Lease, held time.Duration, err error) {
		first.Released(lease, held, err)
		if next.Released != nil {
			next.Released(lease, held, err)
		}
	}
	return &o
}

// Backend returns a wrapper of b that calls the function done after each request. That function's
// argument served is true if the store executed the request, or rejected it for a normal reason, such
// as a lock that is held. The function is not called for a request that its caller has cancelled,
// because that says nothing about the store.
//
// Wait and List are not measured. Wait takes as long as someone else holds the lock, and List as long
// as its caller reads the results.
//
// It calls paused for each acquire that a pause refuses. isNew is true once for each pause, and the values
// of more add up to how long the pauses are known to last.
func Backend(b driver.Backend, done func(op string, took time.Duration, served bool), paused func(isNew bool, more time.Duration)) driver.Backend {
	return &backend{Backend: b, done: done, paused: paused}
}

type backend struct {
	driver.Backend // the methods that are not measured go directly to this backend
	done           func(op string, took time.Duration, served bool)
	paused         func(isNew bool, more time.Duration)
	pauses         pauses
}

func (b *backend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	began := time.Now()
	grant, err := b.Backend.Acquire(ctx, c)
	b.answered("acquire", began, err)
	if pause, ok := errors.AsType[*driver.Pause](err); ok {
		b.paused(b.pauses.note(began, pause))
	}
	return grant, err
}

func (b *backend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	began := time.Now()
	grant, err := b.Backend.Renew(ctx, c)
	b.answered("renew", began, err)
	return grant, err
}

func (b *backend) Release(ctx context.Context, c driver.Claim) error {
	began := time.Now()
	err := b.Backend.Release(ctx, c)
	b.answered("release", began, err)
	return err
}

func (b *backend) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	began := time.Now()
	err := b.Backend.Revoke(ctx, key, id, n)
	b.answered("revoke", began, err)
	return err
}

func (b *backend) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	began := time.Now()
	state, err := b.Backend.Inspect(ctx, key, q)
	b.answered("inspect", began, err)
	return state, err
}

func (b *backend) answered(op string, began time.Time, err error) {
	took := time.Since(began)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, driver.ErrClosed):
	case err == nil, errors.Is(err, driver.ErrHeld), errors.Is(err, driver.ErrLost), driver.Final(err):
		b.done(op, took, true)
	default:
		b.done(op, took, false)
	}
}

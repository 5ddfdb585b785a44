package pawl

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/attempts"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/term"
	"github.com/pawlock/pawl/internal/workers"
)

// A Client takes locks in one store. A process needs one client for each store, and any
// number of goroutines may use it. After a request, a few of its goroutines stay for a
// second, unless the client is closed.
//
// A client copies the keys, labels and reasons that it gets, because a request to the store
// can outlast your call. So you may pass a string whose bytes are used again, as in Fiber.
type Client struct {
	*shared
	opts Options // complete; without the Clock, so that they can be compared
	bad  error   // an option of With that can't be used; then opts are those of before
}

// shared is what all clients have that With has made of one.
type shared struct {
	backend  driver.Backend
	traits   driver.Traits
	clock    Clock
	identity *driver.Identity
	start    time.Time     // zero of the client's clock
	slept0   time.Duration // reading of clock.Slept at start
	keeper   keeper
	queues   queues
	rights   retry.Rights
	workers  *workers.Workers // make its requests
	limit    *attempts.Limit  // nil without a limit

	closing atomic.Bool     // Close was called
	closed  context.Context // ends when Close is called
	close   context.CancelFunc
	busy    atomic.Int64  // acquires under way, work in the background, and 1 until Close has released all
	idle    chan struct{} // has a value once busy has been 0
}

// New returns a client that keeps its locks in b. Nil options are the defaults. If the
// store can't honour an option, New returns a [*FieldError]. It does no I/O, so a store
// that is down shows only when you acquire a lock.
func New(b driver.Backend, opts *Options) (*Client, error) {
	if b == nil {
		return nil, &FieldError{Field: "Backend", Why: "is nil: make one with memory.New, file.New or goredis.New"}
	}
	if opts == nil {
		opts = new(Options)
	}
	s := &shared{backend: b, traits: limits(b.Traits()), identity: driver.NewIdentity(""), idle: make(chan struct{}, 1)}
	c := &Client{shared: s, opts: opts.or(defaults(s.traits))}
	if err := c.opts.validate(s.traits); err != nil {
		return nil, err
	}
	s.clock, c.opts.Clock = c.opts.Clock, nil
	s.start, s.slept0 = s.clock.Now(), s.clock.Slept()
	s.closed, s.close = context.WithCancel(context.Background())
	s.busy.Store(1)
	s.keeper = keeper{shared: s, at: never, servers: make(map[string]*server)}
	s.queues.byKey = make(map[string]*queue)
	s.workers = workers.New(s.closed.Done(), restTime)
	s.workers.Punctual = s.traits.Punctual
	s.limit = attempts.New(s.traits, c.opts.ConcurrentAttempts, s.closed.Done())
	return c, nil
}

// With returns a client for locks that need other options. A field that is 0 keeps the
// value that it has in c.
//
//	err := client.With(pawl.Options{TTL: time.Minute, Label: "order 17"}).Mutex("k").Do(ctx, f)
//
// The two share everything else: connections, goroutines and Close. With costs little, so
// call it as often as you like. But goroutines with different options don't hand a lock
// over to each other ([Options].Handover).
//
// If an option can't be used, the first acquire returns [ErrInvalid]. Clock and
// ConcurrentAttempts can't be changed.
func (c *Client) With(opts Options) *Client {
	changed := &Client{shared: c.shared, opts: opts.or(c.opts)}
	changed.bad = changed.opts.validate(c.traits)
	if opts.Clock != nil {
		changed.bad = &FieldError{Field: "Clock", Why: "can't be changed: it is that of New"}
	}
	if changed.opts.ConcurrentAttempts != c.opts.ConcurrentAttempts {
		changed.bad = &FieldError{Field: "ConcurrentAttempts", Why: "can't be changed: give it to New"}
	}
	if changed.bad != nil {
		changed.opts = c.opts
	}
	return changed
}

// nextID returns an ID for a claim that was never used before. It begins with the label.
func (c *Client) nextID() string { return c.opts.Label + c.identity.Next() }

// Mutex returns the lock of key for one holder at a time.
func (c *Client) Mutex(key string) *Lock {
	return c.Weighted(key, 1, 1)
}

// Semaphore returns the lock of key for n holders at a time. Use the same n in all
// clients: a client grants by its own n, and waits behind those that came before. A
// semaphore of 1 is a [Client.Mutex].
func (c *Client) Semaphore(key string, n int) *Lock {
	return c.Weighted(key, 1, n)
}

// ReadLock returns the lock of key for any number of readers, as long as nobody holds its
// [Client.WriteLock]. A fair store serves everybody in order of arrival: a waiting writer
// keeps out later readers, and waiting readers keep out later writers. So neither
// starves.
func (c *Client) ReadLock(key string) *Lock {
	return c.Weighted(key, 1, driver.Unlimited)
}

// WriteLock returns the lock of key for one writer and no reader. It is the
// same as the [Client.Mutex] of key.
func (c *Client) WriteLock(key string) *Lock {
	return c.Weighted(key, driver.Unlimited, driver.Unlimited)
}

// Weighted returns the lock of key for a holder that takes weight of its units. The key
// has capacity units. Use it for a large job that counts as three small ones, or for the
// gigabytes of a machine. Weight is 1 to capacity. A holder that takes all units is alone
// on the key, as with [Client.Mutex]. Use the same capacity in all clients.
func (c *Client) Weighted(key string, weight, capacity int) *Lock {
	return &Lock{client: c, key: strings.Clone(key), weight: weight, capacity: capacity}
}

// closeTimeout bounds how long Close waits for claims to be withdrawn.
const closeTimeout = 5 * time.Second

// Close ends the client. Calls that wait return [ErrClosed]. Each lease that is still
// held ends with a [*LostError] of reason "closed", and is released. Close does not wait
// for the work under a lease, so call it after that work has returned.
//
// Close waits up to 5 seconds until the store has confirmed the releases. The error names
// the locks that could not be released: they end with their TTL. The backend and its
// connections stay open, because they belong to the caller. Close the backend next, and
// then its connections.
func (c *Client) Close() error {
	if c.closing.Swap(true) {
		return nil
	}
	c.close()

	claims := c.keeper.all()
	failed := make([]error, len(claims))
	var releases sync.WaitGroup
	for i, k := range claims {
		releases.Go(func() { failed[i] = k.endClosed() })
	}
	go func() {
		releases.Wait()
		c.end()
	}()
	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	select {
	case <-c.idle:
		return errors.Join(failed...)
	case <-timer.C:
		return errors.New("pawl: close: the store did not confirm every release within 5s; what it still holds ends with its TTL")
	}
}

// whileOpen returns a context that ends with ctx, or with [ErrClosed] when c is closed.
func (c *Client) whileOpen(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.closed, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// restTime is how long a goroutine waits for its next request before it ends. In a
// testing/synctest bubble, close the client before the test returns, or sleep for this
// long.
const restTime = time.Second

// background runs f on a goroutine that Close waits for. It runs f even after Close, because
// f cleans up.
func (c *Client) background(f func()) {
	c.begin()
	go func() {
		defer c.end()
		f()
	}()
}

// begin notes work that Close has to wait for: an acquire that Close interrupts may have
// a claim to withdraw.
func (c *Client) begin() { c.busy.Add(1) }

func (c *Client) end() {
	if c.busy.Add(-1) == 0 {
		select {
		case c.idle <- struct{}{}:
		default: // this work began after Close
		}
	}
}

// now returns the time since the client was made, suspensions included.
func (s *shared) now() term.Instant {
	slept := s.clock.Slept() - s.slept0
	return term.Instant{At: s.clock.Now().Sub(s.start) + slept, Slept: slept}
}

// time turns an instant of the client's clock into a time.Time with a monotonic reading.
// The result is right as long as the machine is not suspended.
func (s *shared) time(at time.Duration) time.Time {
	now := s.clock.Now()
	slept := s.clock.Slept() - s.slept0
	return now.Add(at - now.Sub(s.start) - slept)
}

// at is the inverse of time, for the deadline of a context.
func (s *shared) at(deadline time.Time) time.Duration { return time.Until(deadline) + s.now().At }

package rueidis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// Dial returns a node for [redis.New] that connects with option, and a function that closes its
// connections:
//
//	// pawlrueidis is this package, and rueidis the client library.
//	node, hangUp := pawlrueidis.Dial(rueidis.ClientOption{InitAddress: []string{"localhost:6379"}})
//	defer hangUp()
//	backend, err := redis.New(node, nil)
//
// Dial does not connect. The first request does, and if that fails, later requests try again.
// Unlike with rueidis.NewClient, the server may therefore be down when your program starts. A
// request that can't connect fails with [driver.ErrRefused], after Dialer.Timeout at the latest
// (default 5 s). Dial sets DisableCache, because locks must not be read from a cache.
//
// Close the backend before you call hangUp. After hangUp every request fails with
// [driver.ErrClosed].
func Dial(option rueidis.ClientOption) (_ redis.Node, hangUp func()) {
	option.DisableCache = true
	option.InitAddress = slices.Clone(option.InitAddress) // it is read at the first request
	l := &lazy{option: option}
	return newNode(l.get), func() { l.Close() }
}

// lazy creates a rueidis client on first use. Concurrent callers share one connection attempt.
type lazy struct {
	option rueidis.ClientOption

	mu     sync.Mutex
	client rueidis.Client // nil until a connection attempt has succeeded; guarded by mu
	dial   *dial          // the connection attempt in progress, or nil; guarded by mu
	closed bool           // guarded by mu
}

type dial struct {
	done chan struct{}
	err  error // valid once done is closed
}

var errHungUp = fmt.Errorf("%w: hangUp was called", driver.ErrClosed)

func (l *lazy) get(ctx context.Context) (rueidis.Client, error) {
	l.mu.Lock()
	c, d := l.client, l.dial
	if l.closed {
		l.mu.Unlock()
		return nil, errHungUp
	}
	if c == nil && d == nil {
		d = &dial{done: make(chan struct{})}
		l.dial = d
		go l.connect(d)
	}
	l.mu.Unlock()
	if c != nil {
		return c, nil
	}
	select {
	case <-d.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: no connection yet: %w", driver.ErrRefused, context.Cause(ctx))
	}
	if d.err != nil {
		return nil, d.err
	}
	return l.get(ctx)
}

func (l *lazy) connect(d *dial) {
	c, err := rueidis.NewClient(l.option)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err != nil:
		if c != nil { // with ForceSingleClient, NewClient can return both a client and an error
			c.Close()
		}
		if errors.As(err, new(*rueidis.RedisError)) {
			err = &serverError{err}
		}
		d.err = failure.Refused(failure.Explain("connect", err))
	case l.closed:
		c.Close()
		d.err = errHungUp
	default:
		l.client = c
	}
	l.dial = nil
	close(d.done)
}

// Close implements io.Closer.
func (l *lazy) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.client != nil {
		l.client.Close()
	}
	return nil
}

// Package gate keeps the requests of one backend out of each other's way.
package gate

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// width is how many goroutines pass at a time.
const width = 8

// A Gate lets a few goroutines pass for each key. Each of them reads the whole queue, and their
// requests delay the renewals of the holders. The zero value is ready for use.
type Gate struct {
	mu    sync.Mutex
	lanes map[string]*lane // guarded by mu
}

type lane struct {
	inside chan struct{}
	users  int     // inside or waiting; guarded by Gate.mu
	last   renewal // of [Renewals]; only the goroutine inside uses it
}

var errCrowded = fmt.Errorf("%w: the store can't keep up with the requests for this key", driver.ErrRefused)

// Enter waits for a turn, in order of arrival. Unless it returns an error, which is a
// driver.ErrRefused, the caller must call leave.
//
// It gives up when half the time of ctx is over. Otherwise, in a long queue, each goroutine
// would pass just before its deadline, and none would finish.
func (g *Gate) Enter(ctx context.Context, key string) (leave func(), err error) {
	waiting := ctx
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}
	l, leave := g.enter(waiting, key, width)
	if l == nil {
		return nil, cmp.Or(driver.Late(ctx), errCrowded)
	}
	return leave, nil
}

// Wait is like [Gate.Enter], but lets n goroutines pass, and waits until ctx ends. The caller must
// call leave in either case.
func (g *Gate) Wait(ctx context.Context, key string, n int) (leave func()) {
	if l, leave := g.enter(ctx, key, n); l != nil {
		return leave
	}
	return func() {}
}

func (g *Gate) enter(ctx context.Context, key string, width int) (*lane, func()) {
	l := g.count(key, 1, width)
	select {
	case l.inside <- struct{}{}:
		return l, func() {
			<-l.inside
			g.count(key, -1, width)
		}
	case <-ctx.Done():
		g.count(key, -1, width)
		return nil, nil
	}
}

// count adds n to the users of a key's lane, which exists only while it has some.
func (g *Gate) count(key string, n, width int) *lane {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.lanes == nil {
		g.lanes = make(map[string]*lane)
	}
	l := g.lanes[key]
	if l == nil {
		l = &lane{inside: make(chan struct{}, width)}
		g.lanes[key] = l
	}
	if l.users += n; l.users == 0 {
		delete(g.lanes, key)
	}
	return l
}

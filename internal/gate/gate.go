// Package gate keeps the requests of one backend out of each other's way.
package gate

import (
	"context"
	"sync"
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

// Enter waits for a turn, in order of arrival. It returns false if ctx ends first. Otherwise
// the caller must call leave.
func (g *Gate) Enter(ctx context.Context, key string) (leave func(), ok bool) {
	l, leave := g.enter(ctx, key, width)
	return leave, l != nil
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

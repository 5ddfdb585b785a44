// Package gate bounds how many goroutines read the queue of one key at a time. Each of them
// has the whole queue in memory, and their requests delay the renewals of the holders.
package gate

import (
	"context"
	"sync"
)

// width is how many goroutines pass at a time.
const width = 8

// A Gate lets a few goroutines pass for each key. The zero value is ready for use.
type Gate struct {
	mu    sync.Mutex
	lanes map[string]*lane // guarded by mu
}

type lane struct {
	inside chan struct{}
	users  int // inside or waiting; guarded by Gate.mu
}

// Enter waits for a turn, in order of arrival. It returns false if ctx ends first. Otherwise
// the caller must call leave.
func (g *Gate) Enter(ctx context.Context, key string) (leave func(), ok bool) {
	l := g.count(key, 1)
	select {
	case l.inside <- struct{}{}:
		return func() {
			<-l.inside
			g.count(key, -1)
		}, true
	case <-ctx.Done():
		g.count(key, -1)
		return nil, false
	}
}

// count adds n to the users of a key's lane, which exists only while it has some.
func (g *Gate) count(key string, n int) *lane {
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

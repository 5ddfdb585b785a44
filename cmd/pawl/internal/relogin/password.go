// Package relogin asks for a password again when the store refuses it, and repeats the request.
//
// It asks only then, because a pool opens many connections, and a password command may take seconds
// or count against a quota. The command goes on when the request runs out of time, so that the next
// request finds its answer.
package relogin

import (
	"context"
	"sync"
	"time"
)

// The pause between two questions doubles while the answer stays the same.
const (
	leastPause   = time.Second
	longestPause = 4 * time.Second
)

// A Password is the last answer of a source that is too costly to ask for each connection.
type Password struct {
	ask    func(context.Context) (string, error)
	ctx    context.Context // passed to ask; cancelled by Close
	cancel context.CancelFunc

	mu       sync.Mutex
	value    string        // guarded by mu
	asking   chan struct{} // guarded by mu: closed when the latest call of ask has returned; nil before the first
	busy     bool          // guarded by mu: a call of ask is pending or running
	next     time.Time     // guarded by mu: the earliest time for the next call of ask
	pause    time.Duration // guarded by mu: the backoff after the next call of ask
	accepted bool          // guarded by mu: the store has accepted value
}

// New returns a password that begins as value, which the source has just given.
func New(value string, ask func(context.Context) (string, error)) *Password {
	p := &Password{ask: ask, value: value, next: time.Now().Add(leastPause), pause: leastPause}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Value returns the password. It never waits for the source.
func (p *Password) Value() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.value
}

// Close ends a question that is under way.
func (p *Password) Close() {
	p.cancel()
	p.mu.Lock()
	asking := p.asking
	p.mu.Unlock()
	if asking != nil {
		<-asking
	}
}

// accept notes that the store has carried out a request.
func (p *Password) accept() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accepted = true
}

// replace reports whether there is another password than refused. The question goes on when ctx
// ends, because a source may take longer than any one request.
func (p *Password) replace(ctx context.Context, refused string) bool {
	p.mu.Lock()
	// If the password has worked, the request waits out the pause. Otherwise it fails at once.
	if p.value == refused && !p.busy && (p.accepted || !time.Now().Before(p.next)) {
		p.busy, p.asking = true, make(chan struct{})
		go p.question(time.Until(p.next))
	}
	asking, wait := p.asking, p.busy && p.value == refused
	p.mu.Unlock()
	if wait {
		select {
		case <-asking:
		case <-ctx.Done():
			return false
		}
	}
	return p.Value() != refused
}

func (p *Password) question(after time.Duration) {
	select {
	case <-time.After(after):
	case <-p.ctx.Done():
	}
	value, err := p.ask(p.ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && value != p.value {
		p.value, p.pause = value, leastPause
	}
	p.next, p.pause = time.Now().Add(p.pause), min(2*p.pause, longestPause)
	p.busy, p.accepted = false, false
	close(p.asking)
}

package storehttp

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// A retryAfter is the pause that a server has requested with the header Retry-After. It applies to all
// requests of a client.
type retryAfter struct {
	mu           sync.Mutex // guards the rest
	busy         *Answer    // the latest response that requested a pause
	since, until time.Time
}

// note starts or extends the pause if the response a has a Retry-After header, and reports whether it
// has one.
func (r *retryAfter) note(a *Answer) bool {
	d, named := a.retryAfter()
	r.mu.Lock()
	defer r.mu.Unlock()
	if named {
		r.busy, r.since = a, time.Now()
		r.until = r.since.Add(max(min(d, maxRetryAfter), r.until.Sub(r.since)))
	}
	return named
}

// end is called when the server has served a request that was sent at the given time. It ends the
// pause, if the pause began before that time.
func (r *retryAfter) end(sent time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sent.After(r.since) {
		r.until = time.Time{}
	}
}

// left returns how long a request has to wait, and the response that requested the pause. The response
// is nil if the request need not wait.
func (r *retryAfter) left(ctx context.Context) (time.Duration, *Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, passed := patienceOf(ctx), time.Since(r.since)
	d := min(time.Until(r.until), p.longest-passed)
	if has := timeLeft(ctx); p.urgent && d > has-has/4 {
		d = has/3 - passed
	}
	if d <= 0 {
		return 0, nil
	}
	return d, r.busy
}

// await delays a request for as long as [retryAfter.left] says. It returns [driver.ErrRefused] if ctx
// does not last that long.
//
// It sleeps only once, even if the pause is extended meanwhile. Otherwise the responses to other
// requests could keep a holder's request waiting.
func (r *retryAfter) await(ctx context.Context) error {
	d, busy := r.left(ctx)
	if busy == nil {
		return nil
	}
	refusal := fmt.Errorf("%w: %w, and asked clients to wait for another %v", driver.ErrRefused, busy, d.Round(time.Second/10))
	if timeLeft(ctx) <= d {
		return refusal // fail now, because waiting until the deadline would only give the caller a timeout error
	}
	if err := workers.Sleep(ctx, d); err != nil {
		return fmt.Errorf("%w: %w", refusal, err)
	}
	return nil
}

func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return math.MaxInt64
}

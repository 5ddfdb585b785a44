package pawl

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/pawlock/pawl/internal/retry"
)

// An Election decides which of many candidates leads. The leader is the holder of the
// election's key, and has a [Lease] like every other holder. An Election has no state,
// and any number of goroutines may use it.
type Election struct{ lock *Lock }

// Election returns the election of key. The others see a leader by the [Options].Label of
// its client: use its address, for example.
func (c *Client) Election(key string) *Election {
	l := c.Mutex(key)
	l.alone = true // the others must see the token that the leader has
	return &Election{l}
}

// Campaign waits until this candidate leads, like [Lock.Acquire]. The candidate leads
// until it releases the lease, and then the next one wins at once.
//
// The context of the lease ends before another candidate can win. Its token is greater
// than that of every leader before: send it with each write, because a leader that was
// paused does not know yet that it has lost.
func (e *Election) Campaign(ctx context.Context) (*Lease, error) { return e.lock.Acquire(ctx) }

// Run campaigns, and calls f when the candidate leads. The context of f ends with ctx, or
// when the lease is lost. Then f must return at once, because another candidate is about
// to win.
//
// If the lease was lost, Run campaigns again as soon as f has returned. If f returns
// while it still leads, the work is over: Run releases the lease, and returns the error
// of f as [Lock.Do] does. Run also returns when ctx is done.
//
// Run waits out an outage of the store, however long that takes, and tells the
// [Observer]. If it can never win, it returns the error of [Election.Campaign]. That
// includes a right that the store has denied for a whole TTL.
func (e *Election) Run(ctx context.Context, f func(ctx context.Context, lease *Lease) error) error {
	for {
		lease, err := e.lock.acquire(ctx, true, nil) // whatever Options.Wait is
		switch {
		case err == nil:
		case ctx.Err() != nil, retry.Hopeless(err), errors.Is(err, ErrDeadlock):
			return err
		default:
			continue // Acquire has tried for a TTL, with pauses
		}
		var failed error
		released := lease.do(ctx, func(ctx context.Context, lease *Lease) error {
			failed = f(ctx, lease)
			return nil
		})
		if !errors.Is(released, ErrLost) || ctx.Err() != nil {
			return join(failed, released)
		}
	}
}

// Leader returns the present leader, or the zero [Holder] if nobody leads. The leader may
// have changed when you read the answer. If that matters, compare tokens: a later leader
// has a greater Grant.Token.
func (e *Election) Leader(ctx context.Context) (Holder, error) {
	s, err := e.lock.client.Inspect(ctx, e.lock.key)
	if err != nil || len(s.Holders) == 0 || !s.Holders[0].Held { // holders come before waiters
		return Holder{}, err
	}
	return s.Holders[0], nil
}

// lookEvery is how often Observe asks who leads. If a third of the TTL is shorter, that
// counts. Observe polls because few stores report a change by themselves.
const lookEvery = time.Second

// Observe yields the present leader, and then each new one. While nobody leads it yields
// the zero [Holder]. It asks the store once a second, or each third of the TTL if that is
// less, so it can miss a leader that leads only for a moment.
//
// The tokens only rise, unless the store forgets: a Redis replica that takes over may. If
// the store can't be asked, Observe yields an error each time. Go on with the loop to
// hear of the next leader when the store is back. The loop ends with ctx, or when the
// client is closed, without an error.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Holder, error] {
	return func(yield func(Holder, error) bool) {
		c := e.lock.client
		ctx, cancel := c.whileOpen(ctx)
		defer cancel()
		var last Holder
		for known := false; ctx.Err() == nil && c.closed.Err() == nil; {
			now, err := e.Leader(ctx)
			switch {
			case ctx.Err() != nil:
				return
			case err != nil, !known, now.ID != last.ID, now.Grant.Token != last.Grant.Token:
				if !yield(now, err) {
					return
				}
			}
			if err == nil {
				known, last = true, now
			}
			_ = sleep(ctx, min(lookEvery, c.opts.TTL/3))
		}
	}
}

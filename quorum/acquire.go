package quorum

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ballot"
	"github.com/pawlock/pawl/internal/dice"
	"github.com/pawlock/pawl/internal/workers"
)

// When the nodes are split between several that all came at once, none of them
// has the key: each lets go and tries again after a random pause, which grows.
const (
	maxSplits = 10
	minPause  = 500 * time.Microsecond
)

// Acquire implements driver.Backend. If claims that came at the same time have split the
// votes, it tries again by itself. So ErrHeld means that another claim has a majority, or
// may have one.
func (b *Backend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if err := c.Validate(b.traits); err != nil {
		return driver.Grant{}, err
	}
	if !c.Exclusive() {
		return driver.Grant{}, fmt.Errorf("%w: a quorum supports only exclusive locks, but the request is for %d of %d units", driver.ErrUnsupported, c.Weight, c.Capacity)
	}
	if b.crew.closing.Load() {
		return driver.Grant{}, errClosed
	}
	if err := driver.Late(ctx); err != nil {
		return driver.Grant{}, err
	}
	e, err := b.enter(ctx, c.ID)
	if err != nil {
		return driver.Grant{}, err
	}
	defer e.leave()
	if _, end, ended := b.book.find(c.ID); ended {
		return driver.Grant{}, end.asLost()
	}
	if h := b.book.held(e); h != nil {
		return b.renew(ctx, "acquire", h, c) // again: the same grant, its TTL restarted
	}
	for splits := 0; ; splits++ {
		stuck := b.outlast(ctx, e, c)
		if stuck != nil && ctx.Err() != nil {
			return driver.Grant{}, fmt.Errorf("%w: %w", driver.ErrRefused, stuck)
		}
		began := b.now()
		g, split, err := b.try(ctx, e, c)
		if !split || stuck != nil || splits == maxSplits {
			return g, err
		}
		window := min(max(b.now()-began, minPause)<<splits, b.timeout(c.TTL))
		if workers.Sleep(ctx, dice.N(ctx, window)) != nil {
			return g, err
		}
	}
}

var errClosed = fmt.Errorf("%w: Close was called on the quorum backend", driver.ErrClosed)

// asLost is the answer for a claim that has ended.
func (e ending) asLost() *driver.LostError {
	if e.lost != nil {
		return e.lost
	}
	return &driver.LostError{Reason: driver.Expired}
}

// try makes one attempt. It reports split if the claims in the way have no majority
// either. It also reports split if it counted a node whose clock turned out to be wrong, or
// left out one that it judged by too few clocks.
func (b *Backend) try(ctx context.Context, e *entry, c driver.Claim) (g driver.Grant, split bool, err error) {
	began := b.now()
	l := b.newCall(ctx, c.TTL)
	h, requests := b.begin(l, c)
	h.send(l, requests)
	outcome, rounds := h.decide(ctx, l, began)
	took := b.now() - began
	votes := h.votes()
	if outcome == ballot.Won && !h.trusted() {
		h.feed(l, (*ballot.Attempt).Abandon)
		h.tell("acquire", apart, votes, rounds, took)
		b.book.lose(e, h, nil, b.now()+b.lingers(c))
		return g, true, h.noMajority("acquire", apart, votes) // by the next time all clocks are known
	}
	h.tell("acquire", outcome.String(), votes, rounds, took)
	b.learn(h)
	switch outcome {
	case ballot.Won:
		b.book.win(c.ID, e, h, b.now()+c.TTL+b.traits.MaxTTL)
		return h.grant(c), false, nil
	case ballot.Contended:
		// Release the granted votes before we sleep, and before the caller hears of the
		// failure.
		_ = h.wait(ctx, max(took, minPause), func() bool { return !h.granted() })
		refusals := h.refusals()
		if b.inOurWay(c, refusals, votes) {
			b.book.lose(e, h, nil, b.now()+b.lingers(c))
			return g, true, h.noMajority("acquire", "an earlier attempt is still being released", votes)
		}
		b.book.lose(e, h, refusals, b.now()+b.lingers(c))
		held := b.held(c, refusals, h.last())
		return g, b.split(refusals, c.TTL), held
	case ballot.Abandoned:
		b.book.lose(e, h, nil, b.now()+b.lingers(c))
		if ctx.Err() != nil {
			return g, false, fmt.Errorf("acquire: %w", context.Cause(ctx))
		}
	default:
		b.book.lose(e, h, nil, b.now()+b.lingers(c))
	}
	return g, h.misjudged(ctx, l), h.noMajority("acquire", outcome.String(), votes)
}

// lingers is how long it may take until somebody waits for a claim that was
// refused, or asks again.
func (b *Backend) lingers(c driver.Claim) time.Duration {
	if c.Queue {
		return c.TTL
	}
	return time.Second
}

// begin starts an attempt with a nonce of its own: what is late of one attempt
// must never be taken for another's.
func (b *Backend) begin(l call, c driver.Claim) (*attempt, []ballot.Request) {
	clocks := b.clocks()
	h := &attempt{quorum: b, known: clocks.known, claim: c, errs: make([]error, len(b.seats))}
	h.number = b.nonces.Add(1)
	h.nonce = c.ID + "~" + strconv.FormatUint(h.number, 10)
	wall := b.time(clocks)
	candidate := ballot.Candidate(b.seen.get(c.Key), wall)
	if c.Floor <= uint64(wall.Add(time.Second).UnixMicro()) {
		candidate = max(candidate, c.Floor)
	}
	h.claim.Floor = candidate
	sent := b.now()
	left := time.Until(l.deadline)
	h.valid, h.until = sent+c.TTL, sent+left+lateSlack+c.TTL
	var requests []ballot.Request
	h.attempt, requests = ballot.Begin(len(b.seats), sent, sent+left, c.TTL)
	if !c.Persist && b.canRejoin() {
		h.attempt.AllowRejoins()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.overdue = time.AfterFunc(left, func() { h.feed(l, (*ballot.Attempt).Overdue) })
	return h, requests
}

// lateSlack allows for the difference between our deadline and a node's view of it: so
// much later may a node still carry out a request.
const lateSlack = 50 * time.Millisecond

// decide waits until the attempt is decided, and returns how many rounds it took.
func (h *attempt) decide(ctx context.Context, l call, began time.Duration) (o ballot.Outcome, rounds int) {
	var (
		confirms bool // guarded by mu
		hurried  bool // the rest have been given a time; guarded by mu
		patience <-chan time.Time
	)
	next := h.watch(func() bool {
		confirms = confirms || h.attempt.Phase() == ballot.Confirming
		return h.attempt.Outcome() != ballot.Open || !hurried && h.attempt.Phase() == ballot.Voting && h.attempt.Answered()
	})
	defer next.stop()
	end := time.NewTimer(2*time.Until(l.deadline) + lateSlack) // no node is trusted to keep its deadline
	defer end.Stop()
	for {
		select {
		case <-next.met:
		case <-patience:
			h.feed(l, (*ballot.Attempt).Impatient)
		case <-ctx.Done():
			h.feed(l, (*ballot.Attempt).Abandon)
		case <-end.C:
			h.feed(l, (*ballot.Attempt).Abandon)
		}
		h.mu.Lock()
		o, rounds = h.attempt.Outcome(), 1
		if confirms {
			rounds = 2
		}
		if o == ballot.Open && !hurried {
			// A majority has spoken and it is not enough: the rest are given as
			// long again, and not until they wake up.
			hurried = true
			timer := time.NewTimer(max(h.quorum.now()-began, minPause))
			defer timer.Stop()
			patience = timer.C
		}
		h.mu.Unlock()
		if o != ballot.Open {
			return o, rounds
		}
	}
}

// votes returns what the nodes said to the acquire.
func (h *attempt) votes() []ballot.Verdict {
	h.mu.Lock()
	defer h.mu.Unlock()
	votes := make([]ballot.Verdict, len(h.errs))
	for i := range votes {
		votes[i] = h.attempt.Vote(i)
	}
	return votes
}

// granted reports whether a node is known to have the attempt. mu is held.
func (h *attempt) granted() bool {
	for i := range h.errs {
		if state, _ := h.attempt.Seat(i); state == ballot.Ours {
			return true
		}
	}
	return false
}

// learn remembers the tokens that the nodes told.
func (b *Backend) learn(h *attempt) {
	if last := h.last(); last > 0 {
		b.seen.note(h.claim.Key, last, b.time(b.clocks()))
	}
}

func (h *attempt) last() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lastSeen
}

// grant is what the caller gets for an attempt that was elected.
func (h *attempt) grant(c driver.Claim) driver.Grant {
	h.mu.Lock()
	defer h.mu.Unlock()
	return driver.Grant{
		Token:  h.attempt.Token(),
		Block:  1,
		TTL:    c.TTL,
		Holder: c.ID,
		Ref:    h.ref(),
		Now:    h.nodeTime,
		Notice: h.notice,
	}
}

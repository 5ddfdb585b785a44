package retry

import (
	"context"
	"errors"
	"sync"
	"time"
)

// samePause is the longest time between the known end of a pause and a refusal that still belongs to it.
const samePause = 2 * time.Second

// A LastPause is the latest default pause that has refused a client's attempts. It is shared by all callers,
// because those that queue in the client never see the refusal. Its times are on the caller's clock.
type LastPause struct {
	mu    sync.Mutex
	seen  bool
	began time.Duration // the first refusal
	until time.Duration // it is known to last until then
}

// Note records the result of an attempt.
func (p *LastPause) Note(err error, now time.Duration) {
	pause := defaultPause(err)
	if pause == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.seen || now > p.until+samePause {
		p.seen, p.began = true, now
	}
	p.until = now + pause.AtLeast
}

// owed returns how much of a short pause came after since.
func (p *LastPause) owed(since time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.seen || p.until-p.began >= shortPatience {
		return 0
	}
	return max(0, p.until-max(p.began, since))
}

// A WaitLimit is how long a call waits for a holder. A short pause does not count against it.
type WaitLimit struct {
	Length  time.Duration
	Began   time.Duration
	Patient bool // see OutwaitsPause
}

// Again returns the limit of another wait, if the call goes on after a wait that has ended with err.
func (w WaitLimit) Again(err error, last *LastPause, now time.Duration) (limit time.Duration, again bool) {
	waited := now - w.Began
	outwaits := OutwaitsPause(err, waited, w.Patient)
	if defaultPause(err) != nil && !outwaits {
		return 0, false
	}

	timedOut := waited >= w.Length && errors.Is(err, context.DeadlineExceeded)
	left := last.owed(w.Began) - (waited - w.Length)
	if timedOut && w.Length > 0 && left >= PausePoll { // a shorter wait would end before the store's response
		return left, true
	}
	return w.Length, outwaits
}

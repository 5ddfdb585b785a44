package pawl

import (
	"context"
	"time"

	"github.com/pawlock/pawl/internal/ctxvalue"
)

// The command "pawl once" waits out a store outage, but does not wait for a holder. It can't simply
// retry TryAcquire: each call has a new claim ID, so a grant whose response was lost would look
// like another machine's run. Instead it calls Acquire, which keeps its ID, with the limits of a
// [ctxvalue.OnceWait].

// leftForHolder returns how much longer w may wait for the current holder under "pawl once". For
// any other caller there is no limit. The context's deadline is checked separately.
func (w *waiter) leftForHolder() time.Duration {
	limits, ok := ctxvalue.OnceWaitOf(w.ctx)
	if !ok {
		return never
	}
	// A busy SQLite file is reported as held, with an empty holder. That does not prove that the
	// job has run, so wait at least as long as for an outage.
	if h := &w.answer.held.Holder; h.ID == "" && !h.Foreign {
		limits.Holder = max(limits.Holder, limits.Outage)
	}
	return limits.Holder - (w.lock.client.now().At - w.began)
}

// skipPeriod ends a "pawl once" call that may not wait any longer for the key's holder. The error
// is a timeout if the call has already waited, and otherwise the [*HeldError].
func (w *waiter) skipPeriod() error {
	if w.reportedWaiting {
		return w.giveUp(context.DeadlineExceeded)
	}
	return w.endHeld()
}

// endHeld returns the [*HeldError] for a call that has found the key held, and will not wait for
// it. The last attempt left nothing in the store, so the claim is withdrawn only if an earlier
// attempt got no response.
func (w *waiter) endHeld() error {
	if w.hasUnansweredAttempt() {
		w.withdraw() // an earlier attempt may be in the store, or still arrive
	}
	return w.answer.held
}

// longestOutage returns for how long w retries while the store fails.
func (w *waiter) longestOutage() time.Duration {
	limits, _ := ctxvalue.OnceWaitOf(w.ctx)
	return max(w.lock.client.opts.TTL, limits.Outage)
}

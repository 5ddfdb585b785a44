package pawl

import (
	"context"
	"time"

	"github.com/pawlock/pawl/internal/ctxvalue"
)

// pawl once waits for a store that fails, but not for a holder. It can't simply repeat a try: each
// try has a new claim ID, so a grant whose response was lost would look like another machine's
// run. It calls Acquire instead, which keeps its ID, with the limits of a [ctxvalue.OnceWait].

// leftForHolder returns how much longer w may wait for the holder in its way, apart from its context.
func (w *waiter) leftForHolder() time.Duration {
	limits, ok := ctxvalue.OnceWaitOf(w.ctx)
	if !ok {
		return never
	}
	// A busy SQLite file counts as held, but by nobody. That does not show that the job has run.
	if h := &w.answer.held.Holder; h.ID == "" && !h.Foreign {
		limits.Holder = max(limits.Holder, limits.Outage)
	}
	return limits.Holder - (w.lock.client.now().At - w.began)
}

// skipPeriod returns the error of a Once that has no time left to wait for the holder.
func (w *waiter) skipPeriod() error {
	if w.told { // it has waited
		return w.giveUp(context.DeadlineExceeded)
	}
	return w.endHeld()
}

// endHeld returns the error of a call that does not wait for the holder. Its last attempt has left
// no trace in the store.
func (w *waiter) endHeld() error {
	if w.late > 0 {
		w.withdraw(nil, 0) // an earlier attempt may be in the store, or still arrive
	}
	return w.answer.held
}

// longestOutage returns for how long w retries while the store fails.
func (w *waiter) longestOutage() time.Duration {
	limits, _ := ctxvalue.OnceWaitOf(w.ctx)
	return max(w.lock.client.opts.TTL, limits.Outage)
}

package serve

import (
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/attempts"
)

// maxWithdrawalWait is how long a response waits for the turn of its withdrawal.
const maxWithdrawalWait = 100 * time.Millisecond

// withdraw releases a claim that nobody can use, and whose last attempt ended with outcome. An
// attempt without an answer may reach the store until its timeout, so withdraw releases once more
// after that. If it fails, the claim ends with its TTL.
func (h *Handler) withdraw(c driver.Claim, outcome error) {
	limit := h.withdrawals
	if outcome == nil || errors.Is(outcome, driver.ErrHeld) {
		limit = attempts.Withdrawals{} // others may be waiting behind this claim
	}
	release := func() { _ = h.end(c) }
	sent := limit.Do(maxWithdrawalWait, release)
	go func() {
		if !sent && !limit.Do(c.TTL, release) {
			return
		}
		pause(h.closed, attemptTimeout)
		h.withdrawals.Do(c.TTL, release)
	}()
}

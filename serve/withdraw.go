package serve

import (
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/attempts"
	"github.com/pawlock/pawl/internal/workers"
)

// maxWithdrawalWait is how long the limit on concurrent withdrawals may delay a response. After
// that, the withdrawal continues in the background.
const maxWithdrawalWait = 100 * time.Millisecond

// withdraw releases a claim that no caller can use. outcome is the result of its last attempt. An
// unanswered attempt may still reach the store until its timeout, so withdraw releases once more
// after that. If the releases fail, the claim expires after its TTL.
func (h *Handler) withdraw(c driver.Claim, outcome error) {
	limit := h.withdrawals
	if outcome == nil || errors.Is(outcome, driver.ErrHeld) {
		// The store has granted or queued the claim, so other clients may be waiting behind it.
		// Release it immediately, without the limit on concurrent withdrawals.
		limit = attempts.Withdrawals{}
	}
	release := func() { _ = h.end(c) }
	sent := limit.Do(maxWithdrawalWait, release)
	go func() {
		if !sent && !limit.Do(c.TTL, release) {
			return
		}
		workers.Sleep(h.closed, attemptTimeout)
		h.withdrawals.Do(c.TTL, release)
	}()
}

// endBehindAttempts is like end, for a claim that may have attempts in flight. An attempt continues
// after its caller has hung up, and the store may execute it after the release.
func (h *Handler) endBehindAttempts(c driver.Claim) error {
	inFlight := h.inFlight.of(c.ID)

	// Don't wait for the attempts yet: one may already hold the key, and have lost its response.
	err := h.end(c)
	confirmed := err == nil || errors.Is(err, driver.ErrLost)
	if len(inFlight) == 0 || !confirmed {
		return err
	}

	for _, returned := range inFlight {
		<-returned // at most the attempt's timeout, after which the store grants nothing
	}
	return h.end(c)
}

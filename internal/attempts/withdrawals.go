package attempts

import (
	"time"

	"github.com/pawlock/pawl/driver"
)

// Withdrawals limits concurrent withdrawals: the releases that clean up after acquire attempts that
// got no response. A stall of the store leaves thousands of such attempts. If all were withdrawn
// concurrently, the next attempts would time out and need withdrawals too, and the store would
// never recover. The zero value has no limit.
type Withdrawals struct {
	running chan struct{}
	closed  <-chan struct{}
}

// NewWithdrawals returns the limit for a store with the traits t. The limit is lifted once the
// channel closed is closed, because no further attempts follow, and the process may be about to
// exit.
func NewWithdrawals(t driver.Traits, closed <-chan struct{}) Withdrawals {
	if t.ConcurrentWithdrawals <= 0 {
		return Withdrawals{}
	}
	return Withdrawals{make(chan struct{}, t.ConcurrentWithdrawals), closed}
}

// Do waits for a free slot, and then calls withdraw. It returns false, without calling it, if no
// slot is free within maxWait.
func (w Withdrawals) Do(maxWait time.Duration, withdraw func()) bool {
	if w.running != nil {
		select {
		case w.running <- struct{}{}:
			defer func() { <-w.running }()
		case <-w.closed:
		case <-time.After(max(maxWait, time.Millisecond)): // at least 1ms, so that a free slot is taken even if maxWait is 0
			return false
		}
	}
	withdraw()
	return true
}

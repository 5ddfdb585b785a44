package attempts

import (
	"time"

	"github.com/pawlock/pawl/driver"
)

// Withdrawals limits the requests in flight that withdraw attempts without a response. A stall
// leaves thousands of those. Sent together, they make the next attempts time out, which are then
// withdrawn too, and the store never recovers. The zero value has no limit.
type Withdrawals struct {
	running chan struct{}
	closed  <-chan struct{}
}

// NewWithdrawals returns the limit for a store with the traits t. The limit ends with closed,
// because no attempts follow, and the process may be about to exit.
func NewWithdrawals(t driver.Traits, closed <-chan struct{}) Withdrawals {
	if t.ConcurrentWithdrawals <= 0 {
		return Withdrawals{}
	}
	return Withdrawals{make(chan struct{}, t.ConcurrentWithdrawals), closed}
}

// Do calls withdraw in its turn. It returns false if the turn has not come within maxWait.
func (w Withdrawals) Do(maxWait time.Duration, withdraw func()) bool {
	if w.running != nil {
		select {
		case w.running <- struct{}{}:
			defer func() { <-w.running }()
		case <-w.closed:
		case <-time.After(max(maxWait, time.Millisecond)): // a free turn wins
			return false
		}
	}
	withdraw()
	return true
}

package pace

import "time"

// A share may pass waiters for which it leaves room. But its writes still make their swaps fail, so
// near clients could pass a distant waiter for ever.
//
// Therefore shares stop passing once the first waiter has had room for passFor. They then queue
// behind it, and their writes cease. That waiter may also be dead, so how long they stop depends on
// its claim:
//
//   - For a weight above 1, they stop until it is granted or expires, as they do for a writer.
//   - For one permit of a semaphore, they stop for yieldFor in each yieldEvery.
//   - For a reader, they don't stop. It competes with the other readers as it does without a queue.
//
// Shares also return to strict order while a holder's renewal is late, and while S3 limits the key's writes.
const (
	passFor    = 500 * time.Millisecond
	yieldFor   = 1500 * time.Millisecond
	yieldEvery = 5 * time.Second
)

// A Head describes a semaphore's first waiter, if enough capacity is free to grant its claim. The zero
// value means that there is no such waiter.
type Head struct {
	ID        string
	Weight    int
	Left, TTL time.Duration // the time until its place in the queue expires, and its TTL
}

// InOrder implements Policy.
func (p *policy) InOrder(now time.Time, k Key, h Head) bool {
	p.sharesQueued = true
	if h.ID != p.headID {
		p.headID, p.headSeen = h.ID, now
	}
	overdue := now.Sub(p.headSeen) - passFor
	switch {
	case p.savesWrites(now, k), k.holderIsLate(): // the writes of passing shares could keep a holder from renewing
		return true
	case h.Weight > 1:
		// A short-lived client never sees passFor elapse, but can see that the place was not renewed.
		return overdue >= 0 || lateness(h.Left, h.TTL) > 0
	case h.Weight == 1:
		return overdue >= 0 && overdue%yieldEvery < yieldFor
	}
	return false
}

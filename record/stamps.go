package record

import (
	"sync"
	"time"
)

// Stamps decide when a claim expires in a store without a precise clock. A cron job tries only once, and can't
// watch a claim for a whole TTL, so clocks are needed. The servers' and the clients' clocks must both say that it
// has expired, or one wrong server or client could expire live locks.

// A stamp records when a claim's TTL was last restarted. Only that claim's own requests change
// it, so a dead holder of a shared lock expires even while the other holders keep renewing.
type stamp struct {
	Write string        `json:"write"` // the ID of the write that restarted the TTL
	Span  time.Duration `json:"span"`  // how long the claim lasts: its TTL, or Claim.Keep after a release
	Date  time.Time     `json:"date"`  // an upper bound on the server's time when the stamp was made; zero if unknown
	Wall  time.Time     `json:"wall"`  // the writer's wall clock when it created the stamp; zero if unknown
}

const (
	// skew is the tolerated clock difference. Expiry is safe if either the servers' clocks or the
	// clients' clocks agree with each other to within skew.
	skew = time.Second

	// forever caps stamp.Span, so that expiry times, in nanoseconds since 1970, can't overflow.
	forever = 100 * 365 * 24 * time.Hour

	maxWatched = 16 * maxNewKeys // the most keys whose stamps are tracked
)

// age returns a lower bound on the age of s, provided that either the servers' or the clients'
// clocks are right. date is the server's time in its response, and wall is the local time.
//
// We don't know which clocks are right, so age computes the result from both, and uses the smaller.
//
// There is one exception. If the stamp's Wall time is ahead of the local clock by more than the
// tolerated skew, some client's clock is certainly wrong. age then uses the servers' clocks alone,
// and subtracts a day for safety. Otherwise a client with its clock in 2099 could leave a claim
// that never expires.
func (s stamp) age(date, wall time.Time) time.Duration {
	if s.Date.IsZero() || s.Wall.IsZero() {
		return 0
	}
	servers, clients := min(max(0, date.Sub(s.Date)), forever), wall.Sub(s.Wall)
	if clients < -skew {
		return max(0, servers-keepUnused)
	}
	return max(0, min(servers, clients)-skew)
}

// clocks holds one backend's estimates of the server's time and of the age of each stamp.
type clocks struct {
	wall func() time.Time

	mu sync.Mutex
	// made has, for each key and each stamp.Write, the latest local time at which that stamp can
	// have been created. It is guarded by mu.
	made   map[string]map[string]time.Time
	date   time.Time     // the server's time in the response to the latest request; guarded by mu
	sent   time.Time     // when that request was sent; guarded by mu
	offset time.Duration // the server's estimated time minus our wall clock; guarded by mu
}

// answered records the server's time from a response (date), and the local time at which the request
// began (sent). It returns an estimate of the server's current time: the local clock, adjusted just
// enough to be consistent with the response. The estimate is used to generate tokens, never to
// expire a claim.
func (c *clocks) answered(date, sent time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !sent.Before(c.sent) {
		c.date, c.sent = date, sent
	}
	now := c.wall().Round(0)
	least := date.Sub(now)
	c.offset = min(max(c.offset, least), least+time.Second+time.Since(sent))
	return now.Add(c.offset)
}

// stamp returns a stamp for a write that is about to be sent. It estimates the server's time (Date)
// from the server's last response, plus the local time that has passed since. That estimate
// requires that the key was loaded in the last few seconds, and that the machine has not slept
// since the backend received the requests that this write serves. [snapshot.fresh] ensures both.
func (c *clocks) stamp(key, write string) stamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.made[key] == nil {
		c.keep(key, map[string]time.Time{write: now})
	}
	c.made[key][write] = now
	return stamp{Write: write, Date: c.date.Add(time.Second + now.Sub(c.sent)).UTC(), Wall: c.wall().UTC()}
}

// watch updates the minimum age of each stamp in claims, and forgets key's other stamps. date is
// the server's time in the response that contained the claims, or zero if they were not read from
// the server.
//
// A stamp is at least as old as the time since we first saw it. That bound depends only on the
// local monotonic clock.
func (c *clocks) watch(key string, claims []stampedEntry, date time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, wall := time.Now(), c.wall().Round(0)
	made := make(map[string]time.Time)
	for _, e := range claims {
		at := now.Add(-e.Stamp.age(date, wall))
		if keyState, ok := c.made[key][e.Stamp.Write]; ok && keyState.Before(at) {
			at = keyState
		}
		made[e.Stamp.Write] = at
	}
	c.keep(key, made)
}

// left returns an upper bound on the remaining TTL of the claim with stamp s.
func (c *clocks) left(key string, s stamp) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.made[key][s.Write]; ok {
		return s.Span - time.Since(at)
	}
	return s.Span
}

// keep stores the creation times of key's stamps, and evicts another key if too many are tracked.
// Eviction is safe, because it only makes claims expire later. The caller must hold mu.
func (c *clocks) keep(key string, made map[string]time.Time) {
	if len(made) == 0 {
		delete(c.made, key)
		return
	}
	if c.made == nil {
		c.made = make(map[string]map[string]time.Time)
	}
	if c.made[key] == nil && len(c.made) >= maxWatched {
		// Evict one arbitrary key. Clearing the whole map would forget how long every stamp has
		// been observed, and delay the expiry of all claims.
		for other := range c.made {
			delete(c.made, other)
			break
		}
	}
	c.made[key] = made
}

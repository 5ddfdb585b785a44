package serve

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/recent"
)

// releases remembers the claims that this server has recently released. A proxy may send a release
// twice without telling its client. The store answers the duplicate with ErrLost, exactly as if the
// lock had been lost, so the server needs this memory to tell the two cases apart.
type releases struct {
	mu      sync.Mutex
	running map[releaseKey]chan struct{} // guarded by mu; each is closed when its release has an outcome
	sent    recent.Map[releaseKey, bool] // guarded by mu; the grants whose release succeeded or had an unknown outcome
}

// A releaseKey identifies one grant. It is a fixed-size hash, because the HTTP caller controls the
// length of the claim ID.
type releaseKey [sha256.Size]byte

func releaseKeyOf(c driver.Claim) releaseKey {
	return sha256.Sum256(fmt.Append(nil, c.Grant.Token, " ", c.ID))
}

// do calls release, and reports whether an earlier release may already have removed c. Duplicates
// of one release run one after the other. If they ran concurrently on a lock that was really lost,
// each would assume that the other had released it, and neither would report the loss.
func (r *releases) do(c driver.Claim, release func(driver.Claim) error) (repeated bool, err error) {
	key, done := releaseKeyOf(c), make(chan struct{})
	r.mu.Lock()
	for other := r.running[key]; other != nil; other = r.running[key] {
		r.mu.Unlock()
		<-other // this wait is bounded, because every release has a timeout
		r.mu.Lock()
	}
	if r.running == nil {
		r.running = map[releaseKey]chan struct{}{}
	}
	r.running[key] = done
	repeated, _ = r.sent.Get(key)
	r.mu.Unlock()

	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !errors.Is(err, driver.ErrLost) && !errors.Is(err, driver.ErrRefused) && !driver.Final(err) {
			r.sent.Set(key, true)
		}
		delete(r.running, key)
		close(done)
	}()
	return repeated, release(c)
}

// began reports whether this server has a release of c in flight, or has recently sent one that may
// have removed c.
func (r *releases) began(c driver.Claim) bool {
	key := releaseKeyOf(c)
	r.mu.Lock()
	defer r.mu.Unlock()
	sent, _ := r.sent.Get(key)
	return sent || r.running[key] != nil
}

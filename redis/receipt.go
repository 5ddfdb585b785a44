package redis

import (
	"crypto/rand"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// A receipt lets a script recognise a request that it has carried out already.
//
// A proxy may send a request twice and return the second reply, and the client library rueidis does the
// same when a connection's ConnLifetime expires. The duplicate of a release, or of a forced release,
// finds no claim, which looks like a lost lock. The script that removes a claim therefore stores the
// request's number in a receipt key for ten seconds, which is longer than any caller waits for a reply.
type receipt struct {
	lock   string
	slot   int
	key    string // the receipt's Redis key, in the same hash slot as the lock; "" if there is no receipt
	number uint64 // the request's number, unique within this backend
}

// receipts gives each in-flight request on a lock its own receipt key, because a whole batch of
// requests can be duplicated. Later requests reuse the keys, so a busy lock has only as many
// receipts as it has concurrent requests.
type receipts struct {
	backend string      // random ID that keeps this backend's receipt keys apart from other backends'
	denied  atomic.Bool // the user's ACL does not allow receipt keys

	mu     sync.Mutex
	last   uint64           // the number of the latest request; guarded by mu
	byLock map[string]slots // by lock name, only for locks with a request in flight; guarded by mu
}

// slots allocates the numeric suffixes of one lock's receipt keys.
type slots struct {
	made int
	free []int
}

func newReceipts() *receipts {
	return &receipts{backend: rand.Text()[:13], byLock: make(map[string]slots)}
}

// with reserves a receipt for a request on lock, and passes it to the callback send. If the user's
// ACL allows the lock's other keys but not the receipt key, this and later requests are sent
// without a receipt.
func (rs *receipts) with(lock string, send func(receipt) error) error {
	r := rs.reserve(lock)
	defer rs.free(r)
	if !rs.denied.Load() {
		if err := send(r); !deniedAtOnce(err) {
			return err
		}
	}
	r.key = ""
	err := send(r)
	rs.denied.Store(!deniedAtOnce(err))
	return err
}

// deniedAtOnce reports whether the server's ACL rejected a script before it started to run.
func deniedAtOnce(err error) bool {
	return failure.Code(err) == "NOPERM" && errors.Is(err, driver.ErrRefused)
}

// reserve allocates a [receipt] for a new request on the given lock. A script uses it to recognize a
// duplicate of that request.
func (rs *receipts) reserve(lock string) receipt {
	rs.mu.Lock()
	s := rs.byLock[lock]
	rs.last++
	r := receipt{lock: lock, slot: s.made, number: rs.last}
	if n := len(s.free); n > 0 {
		r.slot, s.free = s.free[n-1], s.free[:n-1]
	} else {
		s.made++
	}
	rs.byLock[lock] = s
	rs.mu.Unlock()
	before, after := braces(lock)
	r.key = derived + "done:" + before + lock + after + ":" + rs.backend + "." + strconv.Itoa(r.slot)
	return r
}

// free makes the key of r available for reuse. Call it once nobody is waiting for the request's
// reply.
func (rs *receipts) free(r receipt) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	s := rs.byLock[r.lock]
	if len(s.free)+1 == s.made {
		delete(rs.byLock, r.lock)
		return
	}
	s.free = append(s.free, r.slot)
	rs.byLock[r.lock] = s
}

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
// A proxy may send a request twice and pass on the second answer. So does rueidis when the
// ConnLifetime of a connection ends. The second copy of a release or a force finds no claim,
// which looks like a loss. So the script that ends a claim writes the number of the request
// to a key, for ten seconds. No caller waits that long for an answer.
type receipt struct {
	lock   string
	slot   int
	key    string // in the hash slot of the lock; "" for no receipt
	number uint64 // of the request: no other request of the backend has it
}

// receipts gives each request under way on a lock its own key, because a whole batch of requests
// can be repeated. A later request uses the key again, so a busy lock has only as many receipts as
// it has requests at once.
type receipts struct {
	backend string      // tells the keys from those of other backends
	denied  atomic.Bool // the user may not write them

	mu     sync.Mutex
	last   uint64           // guarded by mu
	byLock map[string]slots // guarded by mu: for the locks with a request under way
}

// slots number the receipts of one lock.
type slots struct {
	made int
	free []int
}

func newReceipts() *receipts {
	return &receipts{backend: rand.Text()[:13], byLock: make(map[string]slots)}
}

// with sends a request on lock with a receipt. If the ACL of the user names only the other keys
// of a lock, requests go without.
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

// deniedAtOnce reports whether the server has denied a script before it began.
func deniedAtOnce(err error) bool {
	return failure.Code(err) == "NOPERM" && errors.Is(err, driver.ErrRefused)
}

// reserve returns the receipt for a new request on lock.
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

// free lets another request use the key of r. Nobody waits for the answer to r any more.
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

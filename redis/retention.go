package redis

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ctxvalue"
)

// A Retention says how long the server keeps the last token of a key after its release.
//
// After the short time, one counter for each hash slot stands in for the tokens, so they still
// rise when the server's clock is set back. But clients before version 0.4.0 don't read that
// counter, and an ACL can hide it. Choose [RetainDay] if such clients lock the same keys.
//
// The nodes of a quorum always keep the day. So does a lock that has expired, or was forced.
type Retention int

// The retentions.
const (
	RetainAuto  Retention = iota // a day for the first hundred keys that the backend uses, and the short time for all others
	RetainDay                    // a day for all keys
	RetainShort                  // ten seconds for all keys, or five minutes if a caller over HTTP may repeat its id
)

func (r Retention) validate() error {
	if r < RetainAuto || r > RetainShort {
		return &driver.FieldError{Field: "Retention", Why: fmt.Sprintf("is %d: choose RetainAuto, RetainDay or RetainShort", r)}
	}
	return nil
}

// shortens reports whether a release shortens the life of the fence in k.
func (b *backend) shortens(k keys) bool {
	return k.counter != "" && (b.retention == RetainShort || b.retention == RetainAuto && !b.first.admit(k.lock))
}

// maxFirstKeys is how many keys keep the day under RetainAuto.
const maxFirstKeys = 100

// firstKeys are the first locks that a backend has used. The zero value is empty.
type firstKeys struct {
	mu    sync.Mutex
	locks map[string]bool // guarded by mu
}

// admit adds lock if there is room, and reports whether it is one of the first.
func (f *firstKeys) admit(lock string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if known := f.locks[lock]; known || len(f.locks) == maxFirstKeys {
		return known
	}
	if f.locks == nil {
		f.locks = make(map[string]bool)
	}
	f.locks[strings.Clone(lock)] = true
	return true
}

// shortLife returns for how many milliseconds a shortened fence outlives the claim id, as an
// argument of a script. For so long it refuses late copies of the acquire.
//
// The deadline of a request is at most five seconds away. But package serve gives a new deadline
// to each copy of a request. The IDs that it makes for such requests end with a long digest.
func shortLife(ctx context.Context, id string) any {
	const longestSequence = 12 // digits
	if len(tail(id)) > longestSequence && !ctxvalue.SingleUsePromised(ctx) {
		return "300000"
	}
	return "10000"
}

// tail returns what follows the client in the ID of a claim.
func tail(id string) string { return id[strings.LastIndexByte(id, '.')+1:] }

// ofQuorum reports whether id is the attempt of a quorum at one of its nodes.
func ofQuorum(id string) bool { return strings.Contains(tail(id), "~") }

package redis

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ctxvalue"
)

// A Retention specifies how long the server keeps a key's last token after a release.
//
// Once a short retention has elapsed, a counter per hash slot replaces the token, so tokens
// still increase if the server's clock is set back. Choose [RetainDay] if the same keys are
// locked by clients that don't read that counter, for example because an ACL hides it.
// docs/internals/protocol.md lists the versions that don't.
//
// Tokens are always kept for a day on the nodes of a quorum, and for locks that expired or
// were force-released.
type Retention int

// The retention policies.
const (
	RetainAuto  Retention = iota // a day for the first 100 keys that the backend uses, and RetainShort for all others
	RetainDay                    // a day for all keys
	RetainShort                  // ten seconds for all keys, or five minutes if an HTTP caller may retry with the same id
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

package record

import (
	"maps"
	"sync"

	"github.com/pawlock/pawl/internal/backlog"
	"github.com/pawlock/pawl/record/internal/pace"
)

// A keyCache holds the state of each key that this backend has used.
type keyCache struct {
	newPolicy func() pace.Policy

	mu   sync.Mutex
	keys map[ownerID]*keyState // guarded by mu
	busy int                   // how many keys the last eviction had to keep; guarded by mu
}

// An ownerID identifies one owner of a key. spare is normally 0. It is higher for the extra owners that
// take over a holder's request when the first is stuck: see backend.await.
type ownerID struct {
	key   string
	spare int
}

// A keyState holds the cached state and the pending requests of one key. While there are requests, one
// goroutine, the key's owner, runs backend.own to serve them.
type keyState struct {
	ownerID
	inbox
	snapshot // used only by the owner
	timing
	waiters backlog.Waiters
	queued  map[string]bool // the IDs of this client's waiters in the record; used only by the owner
	losses  []loss          // used only by the owner
	users   int             // goroutines between enter and leave; guarded by keyCache.mu
}

const maxNewKeys = 4096 // after this many new keys, the unused ones are evicted

// enter returns the cached state of key, and protects it from eviction until leave is called.
func (m *keyCache) enter(key ownerID) *keyState {
	m.mu.Lock()
	defer m.mu.Unlock()
	k := m.keys[key]
	if k == nil {
		if len(m.keys) >= m.busy+maxNewKeys {
			maps.DeleteFunc(m.keys, func(_ ownerID, k *keyState) bool { return k.unused() })
			m.busy = len(m.keys)
		}
		if m.keys == nil {
			m.keys = make(map[ownerID]*keyState)
		}
		k = &keyState{ownerID: key, inbox: inbox{wakeOwner: make(chan struct{}, 1)}, timing: timing{policy: m.newPolicy()}}
		m.keys[key] = k
	}
	k.users++
	return k
}

// unused reports whether k may be evicted. It is called with keyCache.mu held. A key without users has no
// owner, so its losses can be read.
func (k *keyState) unused() bool { return k.users == 0 && k.waiters.Empty() && !k.holdsBack() }

func (m *keyCache) leave(k *keyState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	k.users--
}

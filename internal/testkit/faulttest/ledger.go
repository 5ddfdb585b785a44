package faulttest

import (
	"fmt"
	"strings"
	"sync"

	"github.com/pawlock/pawl"
)

// A hold is one call of Acquire in a play, and the lease that it gets.
type hold struct {
	name    string
	key     string
	asked   int           // how many grants the ledger had before the call
	decided chan struct{} // closed when the call has returned

	// These are set before decided is closed.
	lease *pawl.Lease
	err   error

	// These are guarded by the ledger's mutex.
	token  uint64
	writer bool // it requested the key exclusively
	shared bool // readers may hold the key alongside it
	ended  bool // its holder no longer relies on it, or it is being force-released
}

// granted reports whether h has got its lease.
func (h *hold) granted() bool {
	select {
	case <-h.decided:
		return h.lease != nil
	default:
		return false
	}
}

// A ledger records the grants of one play, and checks each new one.
type ledger struct {
	fencing bool

	mu       sync.Mutex
	grants   []*hold
	findings []string
}

func (l *ledger) ask(name, key string, writer bool) *hold {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &hold{name: name, key: key, writer: writer, shared: !writer, asked: len(l.grants), decided: make(chan struct{})}
}

// grant records the grant of h, and checks it against all earlier ones for exclusion and token order.
func (l *ledger) grant(h *hold, token uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, old := range l.grants {
		if old.key != h.key {
			continue
		}
		oldToken := old.token
		if !old.ended && !(old.shared && h.shared) {
			l.findings = append(l.findings, fmt.Sprintf("two holders: %s has got the key, and %s still has it", h.name, old.name))
		}
		// Two readers that acquire concurrently may receive their grants in either order.
		ordered := old.writer || h.writer || i < h.asked
		if l.fencing && (token == oldToken || ordered && token < oldToken) {
			l.findings = append(l.findings, fmt.Sprintf("tokens don't rise: %s has got %d after %s got %d", h.name, token, old.name, oldToken))
		}
	}
	h.token, l.grants = token, append(l.grants, h)
}

// end marks h as ended, and reports whether it was still active.
func (l *ledger) end(h *hold) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := h.ended
	h.ended = true
	return !was
}

func (l *ledger) share(h *hold) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h.shared = true
}

func (l *ledger) report(finding string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.findings = append(l.findings, finding)
}

// found returns the violated guarantees, one per line, or "" if there are none.
func (l *ledger) found() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.findings, "\n")
}

package ctxvalue

import (
	"context"
	"fmt"
	"sync"

	"github.com/pawlock/pawl/driver"
)

// A PauseQuery collects the pauses of a store's servers. A quorum's nodes report concurrently.
type PauseQuery struct {
	AllServers bool // not only the server of the key

	mu     sync.Mutex
	pauses []error // guarded by mu
}

// Report records the pause of one server. Its text begins with "in quarantine".
func (q *PauseQuery) Report(pause error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pauses = append(q.pauses, pause)
}

type pauseKey struct{}

// FindPause returns a sentence on why b grants no lock on key, and for how long, or "" if it knows of no
// pause. For an empty key it asks all servers.
func FindPause(ctx context.Context, b driver.Backend, key string) string {
	if b.Traits().Pace == 0 {
		return "" // it never pauses
	}
	q := &PauseQuery{AllServers: key == ""}
	if q.AllServers {
		key = "any"
	}
	_, _ = b.Inspect(context.WithValue(ctx, pauseKey{}, q), key, 1) // a server that fails reports no pause

	q.mu.Lock()
	defer q.mu.Unlock()
	switch len(q.pauses) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("a server is %v", q.pauses[0])
	}
	return fmt.Sprintf("%d servers are in quarantine; one is %v", len(q.pauses), q.pauses[0])
}

// PauseAsked returns the query of [FindPause], or nil. Inspect then need not read the key.
func PauseAsked(ctx context.Context) *PauseQuery {
	q, _ := ctx.Value(pauseKey{}).(*PauseQuery)
	return q
}

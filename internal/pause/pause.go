// Package pause tells operators why a store grants no locks.
package pause

import (
	"context"
	"fmt"

	"github.com/pawlock/pawl/driver"
)

// Find returns a sentence on why b grants no lock on key, and for how long, or "" if it knows of no
// pause. For an empty key it asks all servers.
func Find(ctx context.Context, b driver.Backend, key string) string {
	if b.Traits().Pace == 0 {
		return "" // it never pauses
	}
	q := driver.Query{AllowStale: true, Pauses: driver.ServerOfKey}
	if key == "" {
		key, q.Pauses = "any", driver.AllServers
	}
	state, _ := b.Inspect(ctx, key, q) // a server that fails reports no pause

	switch len(state.Pauses) {
	case 0:
		return ""
	case 1:
		return "a server is " + state.Pauses[0].String()
	}
	return fmt.Sprintf("%d servers are in quarantine; one is %s", len(state.Pauses), state.Pauses[0])
}

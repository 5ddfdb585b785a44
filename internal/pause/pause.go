// Package pause tells operators why a store grants no locks.
package pause

import (
	"cmp"
	"context"
	"fmt"

	"github.com/pawlock/pawl/driver"
)

// A Report says what the pauses of a store mean for new locks. The zero value means that there is no pause.
type Report struct {
	Text  string        // a sentence on which servers pause, for how long, and why
	Delay *driver.Pause // the pause that new locks wait for; nil if only a minority of a quorum pauses
}

// Find returns the text of [Read].
func Find(ctx context.Context, b driver.Backend, key string) string { return Read(ctx, b, key).Text }

// Read reports the pauses of the servers that have key. For an empty key it asks all servers.
func Read(ctx context.Context, b driver.Backend, key string) Report {
	if b.Traits().Pace == 0 {
		return Report{} // it never pauses
	}
	q := driver.Query{AllowStale: true, Pauses: driver.ServerOfKey}
	if key == "" {
		key, q.Pauses = "any", driver.AllServers
	}
	state, _ := b.Inspect(ctx, key, q) // a server that fails reports no pause

	switch len(state.Pauses) {
	case 0:
		return Report{}
	case 1:
		return Report{"a server is " + state.Pauses[0].String(), state.Delay}
	}
	example := cmp.Or(state.Delay, &state.Pauses[0])
	return Report{fmt.Sprintf("%d servers are in quarantine; one is %s", len(state.Pauses), example.String()), state.Delay}
}

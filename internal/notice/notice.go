// Package notice sends release requests and forced releases, for the library, the server and the CLI.
package notice

import (
	"context"
	"errors"
	"slices"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/fanout"
	"github.com/pawlock/pawl/internal/retry"
)

// Validate returns a [*driver.FieldError] if no notice with the reason why can be sent for key.
func Validate(key, why string) error {
	if invalid, ok := errors.AsType[*driver.FieldError](driver.ValidateLabel(why)); ok {
		return &driver.FieldError{Field: "why", Why: invalid.Why}
	}
	return driver.ValidateKey(key)
}

// Send sends n concurrently to the holders of key with the given IDs, and returns one result for each
// holder that it has sent n to. [driver.ErrLost] means that this holder has gone.
//
// On most stores it stops after the first [driver.MaxNotices]. A further notice would push an earlier
// one out of the store, perhaps before its holder has seen it.
func Send(ctx context.Context, b driver.Backend, key string, n driver.Notice, ids ...string) []error {
	if !b.Traits().AsksEveryHolder {
		ids = ids[:min(len(ids), driver.MaxNotices)]
	}
	if slices.ContainsFunc(ids, foreign) {
		// A request about another program's holder is never retried, so it would fail on a connection
		// that was closed while idle. A harmless read first makes the pool replace such a connection.
		_, _ = b.Inspect(ctx, key, driver.Query{Limit: 1, AllowStale: true})
	}

	results := make([]error, len(ids))
	fanout.Each(driver.MaxNotices, ids, func(i int, id string) {
		results[i] = retry.RevokeIfDisconnected(ctx, b, key, id, n)
	})
	return results
}

// Failure returns the first of results that is an error of the store, or nil.
func Failure(results []error) error {
	for _, err := range results {
		if err != nil && !errors.Is(err, driver.ErrLost) {
			return err
		}
	}
	return nil
}

func foreign(id string) bool {
	_, ours := driver.ParseID(id)
	return !ours
}

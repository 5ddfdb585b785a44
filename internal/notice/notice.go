// Package notice sends release requests and forced releases, for the library, the server and the CLI.
package notice

import (
	"context"
	"errors"
	"fmt"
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

// Ask sends the release request n to holders of key, and returns how many it has reached. A holder that
// has gone is no error. stored is the key's [driver.State].Notices. If the store has no room for some
// requests, the error matches [driver.ErrNoticeLimit].
func Ask(ctx context.Context, b driver.Backend, key string, n driver.Notice, holders []driver.Holder, stored []driver.Notice) (asked int, err error) {
	gone := 0
	for _, part := range Partition(holders, stored) {
		for group := range slices.Chunk(part, driver.MaxNotices) {
			results := Send(ctx, b, key, n, IDs(group)...)
			asked += count(results, nil)
			gone += count(results, driver.ErrLost)
			if err := Failure(results); err != nil {
				return asked, err
			}
			if Full(results) {
				break
			}
		}
	}

	switch unasked := len(holders) - asked - gone; {
	case unasked == 0:
		return asked, nil
	case len(holders) == 1:
		return asked, fmt.Errorf("the holder was not asked, because %w", driver.ErrNoticeLimit)
	default:
		return asked, fmt.Errorf("%d of %d holders got no request, because %w", unasked, len(holders), driver.ErrNoticeLimit)
	}
}

// Partition returns the holders that have none of the stored notices, and then the others. Ask them in
// that order: a request that replaces a heard one takes up room again, although it needs none.
func Partition(holders []driver.Holder, stored []driver.Notice) [2][]driver.Holder {
	var without, with []driver.Holder
	for _, h := range holders {
		if slices.ContainsFunc(stored, func(n driver.Notice) bool { return n.Holder == h.ID }) {
			with = append(with, h)
		} else {
			without = append(without, h)
		}
	}
	return [2][]driver.Holder{without, with}
}

// IDs returns the claim IDs of holders.
func IDs(holders []driver.Holder) []string {
	ids := make([]string, len(holders))
	for i, h := range holders {
		ids[i] = h.ID
	}
	return ids
}

// Send sends n concurrently to the holders of key with the given IDs, and returns one result for each.
// [driver.ErrLost] means that this holder has gone.
func Send(ctx context.Context, b driver.Backend, key string, n driver.Notice, ids ...string) []error {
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
		if err != nil && !errors.Is(err, driver.ErrLost) && !errors.Is(err, driver.ErrNoticeLimit) {
			return err
		}
	}
	return nil
}

// Full reports whether the store had no room for one of the requests that have these results.
func Full(results []error) bool { return count(results, driver.ErrNoticeLimit) > 0 }

func count(results []error, kind error) (n int) {
	for _, err := range results {
		if errors.Is(err, kind) {
			n++
		}
	}
	return n
}

func foreign(id string) bool {
	_, ours := driver.ParseID(id)
	return !ours
}

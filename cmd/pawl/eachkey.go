package main

import "github.com/pawlock/pawl/internal/fanout"

// forEachKey is [fanout.EachKey] for the requests of a command to s.
func forEachKey[T any](s *store, items []T, ask func(i int, item T) error) []error {
	isOutage := func(err error) bool { return classify(err) == exitUnreachable }
	return fanout.EachKey(s.Traits().ConcurrentAttempts, items, ask, isOutage)
}

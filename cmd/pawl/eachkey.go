package main

import (
	"cmp"
	"sync/atomic"

	"github.com/pawlock/pawl/internal/fanout"
)

// maxKeysAtOnce limits the concurrent requests of one command, if its store would take more.
const maxKeysAtOnce = 128

// forEachKey calls ask for each of items concurrently, within the store's limit, and returns the errors
// in the order of items.
//
// If a call finds the store unreachable, and no other call got a response meanwhile, the calls that have
// not begun get the same error. An outage then costs one timeout, however many keys there are.
func forEachKey[T any](s *store, items []T, ask func(i int, item T) error) []error {
	var responses atomic.Int64
	var outage atomic.Pointer[error]
	errs := make([]error, len(items))
	limit := min(cmp.Or(s.Traits().ConcurrentAttempts, maxKeysAtOnce), maxKeysAtOnce)
	fanout.Each(limit, items, func(i int, item T) {
		if err := outage.Load(); err != nil {
			errs[i] = *err
			return
		}

		before := responses.Load()
		err := ask(i, item)
		errs[i] = err
		switch {
		case err == nil, classify(err) != exitUnreachable:
			responses.Add(1)
		case responses.Load() == before:
			outage.Store(&err)
		}
	})
	return errs
}

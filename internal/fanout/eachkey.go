package fanout

import (
	"cmp"
	"sync/atomic"
)

// maxKeysAtOnce limits the concurrent requests of [EachKey], if the store would take more.
const maxKeysAtOnce = 128

// EachKey calls ask for each of items concurrently, and returns the errors in the order of items.
// storeLimit is how many requests the store takes at once, or 0 for any number.
//
// If a call's error is an outage, and no other call got a response meanwhile, the calls that have not
// begun get the same error. An outage then costs one timeout, however many keys there are.
func EachKey[T any](storeLimit int, items []T, ask func(i int, item T) error, isOutage func(error) bool) []error {
	var responses atomic.Int64
	var outage atomic.Pointer[error]
	errs := make([]error, len(items))

	limit := min(cmp.Or(storeLimit, maxKeysAtOnce), maxKeysAtOnce)
	Each(limit, items, func(i int, item T) {
		if err := outage.Load(); err != nil {
			errs[i] = *err
			return
		}

		before := responses.Load()
		err := ask(i, item)
		errs[i] = err
		switch {
		case err == nil, !isOutage(err):
			responses.Add(1)
		case responses.Load() == before:
			outage.Store(&err)
		}
	})
	return errs
}

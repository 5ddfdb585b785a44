// Package random tests the whole public API with random calls, in virtual time.
//
// Callers in Go and over HTTP use every recipe and option on two keys, for hours. They pass
// handles on, force each other, and close their clients. At times the network loses, delays and
// repeats requests. A judge knows only what the callers were told. It checks that
//   - the valid leases of a key fit into it, and tokens rise;
//   - nobody gets a key within a period;
//   - each lease hears of a force within one TTL;
//   - no lease is lost while the network is sound;
//   - each key is free at the end.
//
// A seed decides the moves of each caller and the faults, but not the order of goroutines.
// So give -count if a failure does not come again at once:
//
//	go test ./test/random -seeds=200
//	go test ./test/random -seeds=200 -run 'TestRandom/memory/17$' -count=20
package random

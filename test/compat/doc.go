// Package compat runs the released commits of released.txt beside today's program. Its tests
// keep the two promises of docs/reference/compatibility.md: programs go on working, and stored data opens.
//
// It also plays every fault of package faulttest on record again, with the code of 0.1.0 and of the
// last release in the other clients of the key. An overlay of the compiler puts that code into the
// same process. To do so on real servers, name nats, redis/goredis or test/sqlstore:
//
//	go test ./test/compat -timeout 1h -v -run ReleasedRival -rivals nats
//
// On a real server, some plays with twice or answer-lost can fail beside 0.1.0. Its client may
// write between the two copies of a release or a forced release, which is then reported as a loss.
// In record the two copies always come first.
package compat

// Package chaos has no code but its tests: it checks what clients of a lock saw
// against a model of the lock and of the resource that it guards.
//
// internal/history can't see which of two overlapping requests came first. So test/chaos also gives
// the history to porcupine, a checker of linearizability, with a model of the lock. The model has a
// limit on its steps for each operation, and no limit on time. If it reaches that limit, the test
// fails as undecided. A test of test/chaos also fails if its fault did not happen, or if the guard
// had nothing to refuse. Each run logs its seed. With a planted mistake, a round waits until the
// mistake has had its effect.
package chaos

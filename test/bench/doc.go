// Package bench measures pawl and other lock libraries side by side, in one process, on
// the same servers, through the same client library. They take turns in rounds, so other
// work on the machine affects all of them alike. It compares medians over the rounds, and
// ratios within a round.
//
//	make bench-peers
//
// compares them on every store, and
//
//	make bench-growth
//
// shows what a lock of pawl costs the more waiters, keys and processes there are.
// docs/reference/performance.md has the results, and the other commands. Without their flags
// the tests are a short run that shows that everything works, and no measurement.
//
// It is a module of its own outside go.work, so that the libraries it compares
// raise nobody else's versions. Another library is one more entry of makers, and
// another store one more of stores.
package bench

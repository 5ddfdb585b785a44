// Package faulttest plays every fault at every request.
//
// One client, the subject, sends all its requests through an [Injector], which can cause a fault. A
// scenario is a short story of one key, and a play is one run of it. The suite first plays a
// scenario without a fault, and numbers the requests. Then it plays the scenario again for each
// request, and for each fault that can happen to that request. fault.go lists the faults.
//
// A setting is the state in which the subject begins. In "idle" it has never sent a request. In
// "busy" it has warm caches, and holds a second key. In "crowd" it has nine waiting readers, and
// the writer of another client waits behind them.
//
// Two limits keep the number of plays small. The readers of a crowd all send the same requests. So
// in each step of a scenario, only the first two requests of each name get faults there. In the
// other settings only reads have a limit, because some waiters poll: the first six reads of each
// name get faults.
//
// # Verdicts
//
// A play fails if the key has two holders, if a token does not rise, or if the key does not become
// free. It also fails if the subject is refused a free key, reports a loss that did not happen, or
// misses a real loss. After 3 s a try may hear that a free key is held by nobody in particular,
// because SQLite answers so if the other plays keep its file locked. The TTL is ten minutes, so no
// claim ends by itself. A late copy can bring back a claim that was released, and its client can't
// know of that. Normally the TTL would end such a claim, so the suite ends it. No verdict depends
// on chance or on time: the only time limit ends a play that hangs.
//
// A failing play prints its requests. To repeat it:
//
//	go test ./record -v -run 'TestEveryFaultAtEveryRequest/polling/release/idle/alone:swap#1:twice'
//
// The name has the kind of store, the scenario, the setting, the step, the request with its number,
// and the fault. Leave out the last part to list and run all plays of that setting. Look for
// "struck in 1 of 1 plays", because a name that matches no play passes too.
//
// Once a backend has returned a grant to its caller, we say that the grant was told. It then ends
// only by its release, by force, or by its TTL. The suite notes each such grant. After each request
// that may have changed the store, another client reads the key. The play fails with "a broken
// grant" if a grant is missing, or has fewer units than it was told. In virtual time the store must
// also keep it for as long as its holder may rely on it. The transcript marks the place.
//
// The same check follows each step and each restart. It begins with the first fault, because until
// then a play repeats the play without faults.
//
// # Adding a store
//
// To add a store to this suite, call faulttest.Run, or RunVirtual if the store lives in the
// process. record/every_fault_test.go is the shortest example. Memory and files have no network, so
// the suite loses and delays their calls, but never repeats one. The two refusals need
// Request.Refusal, and copy-refused also needs RefusesCopy. If a real server adds an error by
// chance and a play fails, make that error a fault of the suite.
//
// With PAWL_FAULTS=pairs, as in make soak, the suite also plays pairs of faults. It tries the
// second fault at each of the three requests that follow the first fault. It leaves out the fault
// "replica" after "copy-refused", because a replica that lags hides the first copy from any client.
// On memory, make test-all plays the pairs too.
//
// # A claim that travels
//
// With a handle, a period or pawl serve, the holder is not the process that talks to the store. The
// settings "travel" and "sticky" play that, on every store. Only they get the faults after-grant and
// copy-after-grant, and the three slow faults. To play only these settings:
//
//	go test ./zookeeper -run 'TestEveryFaultAtEveryRequest/./(travel|sticky)'
//
// Any late request can bring back a claim that was released through the other backend, so the suite
// ends such a claim. Three stores have more to say:
//
//   - On files, TestEveryFaultAtEveryRequestWithPowerCuts turns each restart into a reboot. Each
//     file loses what was written since its last flush.
//   - Redis plays these scenarios again with a Durability. The scripts run on a real server, but
//     the injector answers WAIT. A refusal there means that no replica has confirmed.
//   - A quorum repeats a grant only at the backend that made it. So the caller takes the answer of
//     any copy there, and the other backend must only do no harm. After a pair of faults and a
//     restart, the votes of failed attempts may block the key for one TTL.
//
// # Fewer plays on real servers
//
// In virtual time the suite plays and checks everything. On the real clock, and under the race
// detector, it leaves out three things, to save time:
//
//   - In "busy" and "crowd", a play with a fault checks the grants after each step, and not after each
//     request.
//   - A claim that travels gets no fault that is much like another: silence, refused, twice,
//     late-copy, after-next, at-the-end, and mostly lost.
//   - Only repeated-try plays in "sticky", and repeated-try-elsewhere does not play.
//
// Among the SQL stores, only PostgreSQL with NOTIFY plays "crowd". A crowd has no statements of its
// own, and record, which decides for it, plays "crowd" in virtual time.
//
// If you change a backend, set PAWL_FAULTS=all to leave out nothing. make soak leaves out nothing
// either.
package faulttest

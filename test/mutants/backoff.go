package main

// backoffMutants break what keeps a crowd from overloading a store.
func backoffMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"backoff: " + name, "record/" + file, []change{{from, to}}, suite{"record", test}}
	}
	const (
		cannotWrite = "TestAWaiterThatCannotWriteHearsThatTheKeyIsHeld"
		front       = "TestOnlyTheFrontOfALargeQueueWatches"
		when        = "TestWhenAWaiterBacksOff"
		faults      = "TestFaultsDuringABackoffBreakNoPromise"
	)
	return []mutant{
		in("backoff.go", "nobody backs off", "if limit <= 0 {", "if true {", "TestACrowdOnASlowStoreStarvesNoHolder"),
		in("backoff.go", "a try pauses before its refusal", "return 0 // a refusal writes nothing", "_ = 0", "TestATryThatHasLostTheLastUnitDoesNotPause"),
		in("backoff.go", "a waiter without a place is told one", "_, c.Queue = l.place(c.ID)", "c.Queue = true", cannotWrite),
		in("record.go", "a waiter that can't write only hears of a timeout", "if r.onlyReads && ", "if false && ", cannotWrite),
		in("backoff.go", "the next waiter pauses", "attempts = min(attempts, 2*(place-nearPlaces))", "_ = place", "TestWhoNeverBacksOff"),
		in("backoff.go", "a distant client pauses", " || distant) {", " || distant && false) {", "TestWhoNeverBacksOff"),
		in("backoff.go", "48 claims are no crowd", ">= manyClaims", "> manyClaims", when),
		in("backoff.go", "8 holders are no crowd", ">= manyHolders", "> manyHolders", when),
		in("backoff.go", "a large record is no crowd", " || len(k.state) >= manyBytes", "", when),
		in("backoff.go", "a very slow store is only far away", " && attempt < farAttempt", "", when),
		in("backoff.go", "a client that starves does not pause", "!k.starves() || distant", "true || distant", when),
		in("backoff.go", "no holder pauses", "2*(k.line.holders()-1)", "0", "TestAHolderBacksOffOnlyAmongMany"),
		in("backoff.go", "a late holder gets no longer pause", "late && r.rests != nil", "late && false", "TestAWaiterBacksOffLongerForALateHolder"),
		in("backoff.go", "a pause ends with its request", "k.pauses[id] = time.Now().Add(d)", "", "TestABackoffOutlastsItsRequest"),
		in("attempt.go", "an old lost swap counts", " || sent.Sub(k.lastLost) > maxBackoff", "", "TestAnOldLostSwapCausesNoBackoff"),
		in("backoff.go", "a request that pauses gets the answer of its lost swap", "k.putOff(r, pause)", "r.done <- r.answer\n_ = pause", faults),
		in("wait.go", "all waiters watch", "b.pace.watchBringsRecord && place > nearPlaces && ", "false && ", front),
		in("wait.go", "a watch goes on while the record grows", "if far {\n\t\t\tunwatch()", "if far {", front),

		{"backoff: a server that asks for patience has not answered", "cmd/pawl/internal/waiting/store.go", []change{{"case storehttp.Busy(err), ", "case storehttp.Busy(err) && false, "}},
			suite{"cmd/pawl/internal/waiting", "TestAServerThatAsksForPatienceIsWaitedOut"}},
	}
}

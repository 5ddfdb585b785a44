package main

// backoffMutants break what keeps a crowd from overloading a store.
func backoffMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"backoff: " + name, "record/" + file, []change{{from, to}}, suite{"record", test}}
	}
	const (
		cannotWrite = "TestAWaiterThatCannotWriteHearsThatTheKeyIsHeld"
		front       = "TestOnlyTheFrontOfALargeQueueWatches"
		when        = "TestAWaiterBacksOffOnlyUnderHeavyContention"
		faults      = "TestFaultsDuringABackoffBreakNoPromise"
	)
	return []mutant{
		in("internal/pace/backoff.go", "nobody backs off", "if limit <= 0 {", "if true {", "TestACrowdOnASlowStoreStarvesNoHolder"),
		in("internal/pace/backoff.go", "a try pauses before its refusal", "return 0 // a refusal writes nothing", "_ = 0", "TestATryThatHasLostTheLastUnitDoesNotPause"),
		in("decide.go", "a waiter without a place is told one", "_, c.Queue = l.place(c.ID)", "c.Queue = true", cannotWrite),
		in("decide.go", "a waiter that can't write only hears of a timeout", "if ch.onlyReads && ", "if false && ", cannotWrite),
		in("internal/pace/backoff.go", "the next waiter pauses", "attempts = min(attempts, 2*(r.Place-nearPlaces))", "", "TestASoleHolderTheNextWaiterAndADistantClientNeverBackOff"),
		in("internal/pace/backoff.go", "a distant client pauses", " || distant) {", " || distant && false) {", "TestASoleHolderTheNextWaiterAndADistantClientNeverBackOff"),
		in("internal/pace/backoff.go", "48 claims are no crowd", ">= manyClaims", "> manyClaims", when),
		in("internal/pace/backoff.go", "8 holders are no crowd", ">= manyHolders", "> manyHolders", when),
		in("internal/pace/backoff.go", "a large record is no crowd", " || k.Bytes >= manyBytes", "", when),
		in("internal/pace/backoff.go", "a very slow store is only far away", " && attempt < farAttempt", "", when),
		in("internal/pace/backoff.go", "a client that starves does not pause", "!p.starves(now) || distant", "true || distant", when),
		in("internal/pace/backoff.go", "no holder pauses", "2*(k.Holders-1)", "0", "TestAHolderBacksOffOnlyAmongManyHolders"),
		in("internal/pace/backoff.go", "a late holder gets no longer pause", "late && r.Kind != OfHolder", "late && false", "TestAWaiterBacksOffLongerForALateHolder"),
		in("advice.go", "a pause ends with its request", "p.ends[id] = time.Now().Add(d)", "", "TestABackoffOutlastsItsRequest"),
		in("internal/pace/pace.go", "an old lost swap counts", " || s.Sent.Sub(p.lastLost) > MaxBackoff", "", "TestAnOldLostSwapCausesNoBackoff"),
		in("advice.go", "a request that pauses gets the answer of its lost swap", "k.postpone(r, a.Wait)", "r.done <- r.result.err", faults),
		in("advice.go", "advice gives a result", "k.postpone(r, a.Wait)", "if r.result.fresh {\nr.done <- nil\ncontinue\n}\nk.postpone(r, a.Wait)", "TestRandomAdviceBreaksNoPromise"),
		in("internal/pace/waiter.go", "all waiters watch", "i.watchBringsRecord && place > nearPlaces && ", "false && ", front),
		in("wait.go", "a watch goes on while the record grows", "if far {\n\t\t\tunwatch()", "if far {", front),

		{"backoff: a server that asks for patience has not answered", "cmd/pawl/internal/waiting/store.go", []change{{"case storehttp.Busy(err), ", "case storehttp.Busy(err) && false, "}},
			suite{"cmd/pawl/internal/waiting", "TestAServerThatAsksForPatienceIsWaitedOut"}},
	}
}

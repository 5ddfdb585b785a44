package main

// backoffMutants break what keeps a crowd from overloading a store.
func backoffMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"backoff: " + name, "record/" + file, []change{{from, to}}, suite{"record", test}}
	}
	const (
		cannotWrite = "TestAWaiterThatCannotWriteHearsThatTheKeyIsHeld"
		front       = "TestOnlyTheFrontOfALargeQueueWatches"
	)
	return []mutant{
		in("backoff.go", "nobody backs off", "if limit <= 0 {", "if true {", "TestACrowdOnASlowStoreStarvesNoHolder"),
		in("backoff.go", "a try pauses before its refusal", "return 0 // a refusal writes nothing", "_ = 0", "TestATryThatHasLostTheLastUnitDoesNotPause"),
		in("backoff.go", "a waiter without a place is told one", "_, c.Queue = l.place(c.ID)", "c.Queue = true", cannotWrite),
		in("record.go", "a waiter that can't write only hears of a timeout", "if r.onlyReads && ", "if false && ", cannotWrite),
		in("backoff.go", "the next waiter pauses", "attempts = min(attempts, 2*(place-nearPlaces))", "_ = place", "TestWhoNeverBacksOff"),
		in("backoff.go", "a distant client pauses", " || distant) {", " || distant && false) {", "TestWhoNeverBacksOff"),
		in("wait.go", "all waiters watch", "b.pace.watchBringsRecord && place > nearPlaces && ", "false && ", front),
		in("wait.go", "a watch goes on while the record grows", "if far {\n\t\t\tunwatch()", "if far {", front),
	}
}

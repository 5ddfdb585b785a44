package main

// handOverMutants break what a failed swap brings, and the rests of a busy key.
func handOverMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"hand-over: " + name, "record/" + file, []change{{from, to}}, suite{"record", test}}
	}
	rest := func(name, from, to string) mutant {
		return in("internal/pace/rest.go", name, from, to, "TestABusyKeyPausesAcquiresOnlyForOtherHoldersOrClients")
	}
	request := func(name, from, to string) mutant {
		return in("internal/pace/rest.go", name, from, to, "TestAPauseOfABusyKeyDelaysOnlyWritesThatCanWait")
	}
	nats := func(file, name, from, to, test string) mutant {
		return mutant{"hand-over on NATS: " + name, "nats/" + file, []change{{from, to}}, suite{"nats", test}}
	}
	sql := func(file, name, from, to, test string) mutant {
		return mutant{"hand-over on SQL: " + name, "sqlstore/" + file, []change{{from, to}}, suite{"test/sqlstore", test}}
	}
	const (
		brings  = "TestAFailedSwapThatReturnsTheCurrentRecordSavesALoad"
		again   = "TestAClientThatLosesASwapBeginsAgainAtOnce"
		follows = "TestALoadFollowsAWriteToADistantServer"
	)
	return []mutant{
		in("repeat.go", "a swap that brings nothing shows a missing record", "found.Now.IsZero() || ", "", brings),
		in("repeat.go", "a swap that brings the old record needs no load", " || found.Version == k.version", "", brings),
		in("internal/pace/retry.go", "a holder pauses after a lost swap", "f.Holder || ", "", again),
		in("internal/pace/retry.go", "an acquire never pauses after a lost swap", "f.Count <= maxEager", "f.Count > 0", again),
		in("internal/pace/waiter.go", "a waiter far back polls as often as the first", "s.halfway(w.before)", "0*s.halfway(w.before)", "TestAHandOverStaysWithinItsRoundTripAndRequestBudget"),
		in("internal/pace/waiter.go", "a waiter that is called loads before the next join", "min(s.Trip/8, maxPause)", "0", "TestAHandOverStaysWithinItsRoundTripAndRequestBudget"),
		in("internal/pace/rest.go", "a key does not rest for a holder", "return holderRest", "return 0", "TestABusyKeyStarvesNoHolder"),
		rest("a key does not rest longer for a late holder", "return lateHolderRest", "return holderRest"),
		in("internal/pace/rest.go", "a client that starves rests too", "!busy || p.starves(now) || ", "!busy || ", "TestADistantClientJoinsABusyQueue"),
		in("request.go", "a withdrawal does not rest", "return pace.Withdrawal", "return pace.OfHolder", "TestAPauseOfABusyKeyDelaysAWithdrawalButNotARelease"),
		in("advice.go", "a key rests for a holder of the same client", " && e.Claim.Grant.Token <= s.othersLast", "", "TestABusyKeyPausesAcquiresOnlyForOtherHoldersOrClients"),
		rest("a key rests for a dead holder", " && late < lateFor", ""),
		rest("a quiet key rests", "max(k.Clock%time.Second, k.Quiet)", "k.Clock % time.Second"),
		request("a refusal rests", ", r.isRefusal():", ":"),
		in("internal/pace/rest.go", "a waiter that leaves joins in a rest", "forHolder && !r.Stored && givesUp", "false && forHolder && !r.Stored && givesUp", "TestABusyKeyStarvesNoHolder"),
		request("a waiter that leaves loses its place", "!r.Stored && givesUp", "givesUp"),
		request("a waiter with a short TTL takes no place", "min(r.TTL/4, 4*time.Second)", "4*time.Second"),
		request("a request rests beyond its deadline", "!r.Deadline.IsZero() && ", "false && "),

		nats("nats.go", "any record behind a write shows that it was in time", "found.Version != written", `found.Version == ""`, follows),
		nats("nats.go", "a late write counts if a load finds it", "case late(m.Header, m.Time):", "case false:", follows),
		nats("follow.go", "the call of a waiter awaits the answer", "s.wake(w.Wakes)", "", "TestTheCallOfAWaiterFollowsAWriteToADistantServer"),

		sql("postgres.go", "a swap brings a record that needs converting", "!converts && c.lostTo(r)", "(converts || !converts) && c.lostTo(r)", "TestALostSwapBringsNoRecordThatNeedsConverting"),
		sql("mysql.go", "a load vouches for a session whose clock has stopped", " && took < time.Second.Microseconds()", " && time.Second > 0", "TestRefusalsOfMySQL"),
	}
}

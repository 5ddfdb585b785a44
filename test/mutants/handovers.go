package main

// handOverMutants break what a failed swap brings, and the rests of a busy key.
func handOverMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"hand-over: " + name, "record/" + file, []change{{from, to}}, suite{"record", test}}
	}
	rest := func(name, from, to string) mutant { return in("rest.go", name, from, to, "TestHowLongAKeyRests") }
	request := func(name, from, to string) mutant {
		return in("rest.go", name, from, to, "TestWhatARestMeansToARequest")
	}
	nats := func(file, name, from, to, test string) mutant {
		return mutant{"hand-over on NATS: " + name, "nats/" + file, []change{{from, to}}, suite{"nats", test}}
	}
	sql := func(file, name, from, to, test string) mutant {
		return mutant{"hand-over on SQL: " + name, "sqlstore/" + file, []change{{from, to}}, suite{"test/sqlstore", test}}
	}
	const (
		brings  = "TestAFailedSwapBringsTheRecord"
		again   = "TestAClientThatLosesASwapBeginsAgainAtOnce"
		follows = "TestALoadFollowsAWriteToADistantServer"
	)
	return []mutant{
		in("repeat.go", "a swap that brings nothing shows a missing record", "found.Now.IsZero() || ", "", brings),
		in("repeat.go", "a swap that brings the old record needs no load", " || found.Version == k.version", "", brings),
		in("owner.go", "a holder pauses after a lost swap", "holder || ", "", again),
		in("owner.go", "an acquire never pauses after a lost swap", "failures <= maxEager", "failures > 0", again),
		in("wait.go", "a waiter far back polls as often as the first", "s.halfway(before)", "0*s.halfway(before)", "TestWhatAHandOverCosts"),
		in("wait.go", "a waiter that is called loads before the next join", "min(s.trip/8, maxPause)", "0", "TestWhatAHandOverCosts"),
		in("rest.go", "a key does not rest for a holder", "return holderRest", "return 0", "TestABusyKeyStarvesNoHolder"),
		rest("a key does not rest longer for a late holder", "return lateHolderRest", "return holderRest"),
		in("rest.go", "a client that starves rests too", "!busy || k.starves() || ", "!busy || ", "TestADistantClientJoinsABusyQueue"),
		in("record.go", "a withdrawal does not rest", "r.rests = &c", "r.rests = nil", "TestAWithdrawalRestsAndAReleaseDoesNot"),
		rest("a key rests for a holder of the same client", " && e.Claim.Grant.Token <= k.othersLast", ""),
		rest("a key rests for a dead holder", " && late < lateFor", ""),
		rest("a quiet key rests", "max(wall%time.Second, now-k.line.clock)", "wall % time.Second"),
		request("a refusal rests", "r.lane == asking && !c.Queue", "false"),
		in("rest.go", "a waiter that leaves joins in a rest", "forHolder && !stored && givesUp", "false && forHolder && !stored && givesUp", "TestABusyKeyStarvesNoHolder"),
		request("a waiter that leaves loses its place", "!stored && givesUp", "(stored || !stored) && givesUp"),
		request("a waiter with a short TTL takes no place", "min(c.TTL/4, 4*time.Second)", "4*time.Second"),
		request("a request rests beyond its deadline", "ok && time.Until(deadline) <", "false && ok && time.Until(deadline) <"),

		nats("nats.go", "any record behind a write shows that it was in time", "found.Version != written", `found.Version == ""`, follows),
		nats("nats.go", "a late write counts if a load finds it", "case late(m.Header, m.Time):", "case false:", follows),
		nats("follow.go", "the call of a waiter awaits the answer", "s.wake(w.Wakes)", "", "TestTheCallOfAWaiterFollowsAWriteToADistantServer"),

		sql("postgres.go", "a swap brings a record that needs converting", "!converts && c.lostTo(r)", "(converts || !converts) && c.lostTo(r)", "TestALostSwapBringsNoRecordThatNeedsConverting"),
		sql("mysql.go", "a load vouches for a session whose clock has stopped", " && took < time.Second.Microseconds()", " && time.Second > 0", "TestRefusalsOfMySQL"),
	}
}

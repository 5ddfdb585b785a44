package main

// objectMutants break the layer for stores without an exact clock, and its requests.
func objectMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"objects: " + name, "record/" + file, []change{{from, to}}, suite{"record", test}}
	}
	http := func(name, from, to, test string) mutant {
		return mutant{"storehttp: " + name, "internal/storehttp/client.go", []change{{from, to}}, suite{"internal/storehttp", test}}
	}
	line := func(name, from, to string) mutant {
		return mutant{"objects: " + name, "driver/line.go", []change{{from, to}}, suite{"record", "TestAForeignHolderIsRespectedAndListed"}}
	}
	const (
		early      = "TestNoClaimEndsEarlyWhileOneKindOfClockIsRight"
		paused     = "TestAGrantAfterAPauseOfTheMachineLastsForItsTTL"
		unanswered = "TestAnAcquireWithoutAResponseIsSafeIfItArrivesLate"
	)
	return []mutant{
		in("stamps.go", "the servers' clocks suffice", "min(servers, clients)-skew", "servers-skew", early),
		in("stamps.go", "the clients' clocks suffice", "min(servers, clients)-skew", "min(clients, forever)-skew", early),
		in("stamps.go", "right clocks agree exactly", "min(servers, clients)-skew", "min(servers, clients)", early),
		in("stamps.go", "the servers' clocks suffice a day later", "if clients < -skew {", "if servers > 2*keepUnused || clients < -skew {", early),
		in("stamps.go", "a date is exact", "c.date.Add(time.Second + now.Sub(c.sent))", "c.date.Add(now.Sub(c.sent))", early),
		in("stamps.go", "no time has passed since the last answer", "c.date.Add(time.Second + now.Sub(c.sent))", "c.date.Add(time.Second)", early),
		in("stamps.go", "a client in a far year blocks a key", "if clients < -skew {", "if false {", "TestANewProcessSeesAnExpiryAtTheExpectedTimeUnderClockSkew"),
		in("stamps.go", "an unknown clock is an early one", "if s.Date.IsZero() || s.Wall.IsZero() {", "if false {", "TestAForeignHolderIsRespectedAndListed"),
		in("stamps.go", "a token is from the client's clock", "return now.Add(c.offset)", "return now", "TestTokensRiseAfterADeletionWhateverTheClientsClocksSay"),
		in("objectstore.go", "a renewal may change nothing", "max(1, left-1)", "left", "TestTheRenewalOfANewProcessIsWritten"),
		in("objectbody.go", "each write restarts all claims", "stamps[e.Entry]; unchanged {", "stamps[e.Entry]; unchanged && false {", "TestAWriteChangesOnlyTheStampOfItsClaim"),
		in("unanswered.go", "a write can arrive after its withdrawal", "return o.Version == u.old || late", "return late", unanswered),
		in("unanswered.go", "the write of another client is taken back", "late && b.write() == u.write &&", "late &&", unanswered),
		in("objectstore.go", "a token that was taken back comes again", "u.before.Last = b.Last", "_ = b.Last", unanswered),
		in("objectstore.go", "other programs wait a minute at most", "c.Left = max(c.Left, s.clocks.left(b.Key, e.Stamp))", "c.Left = min(time.Minute, s.clocks.left(b.Key, e.Stamp))", "TestAWriteTellsOtherProgramsWhenTheLastHolderEnds"),
		in("objectstore.go", "a rejected write has no other copy", `if version == "" && !errors.Is(`, "if err != nil && !errors.Is(", "TestAnAcquireWhoseCopyWasRejectedCannotArriveLater"),
		in("objectstore.go", "a stamp from before a pause stays", "stamp.Date = date.UTC()", "_ = date", paused),
		in("objectstore.go", "a claim that a rival has ended is granted", "if b.stampedBy(sent.write()) < sent.stampedBy(sent.write()) {", "if false {", paused),
		in("decide.go", "a token is from the latest time that the store may have", "latest.Wall = earliest.Wall //", "//", "TestASlowReadMakesNoTokenFromTheFuture"),
		in("objectbody.go", "our holder outlasts a foreign one", "return e.Held || e.ID == f.ID", "return e.ID == f.ID", "TestAForeignHolderIsRespectedAndListed"),
		line("a foreign holder with our ID is a grant", "case inLine && l.Entries[i].Foreign:", "case false:"),
		line("a foreign holder with our ID is renewed", "\t\te.Foreign,", ""),
		line("a release ends a foreign holder", "case l.Entries[i].Foreign:", "case false:"),
		in("objectbody.go", "any JSON is a record", `case b.Key == "" || b.write() == "":`, "case false:", "TestADamagedObjectIsNotOverwritten"),
		in("size.go", "newcomers leave no room", "room := limit / 4 * 3", "room := limit", "TestAFullObjectRefusesNewcomersAndServesTheOthers"),
		in("size.go", "a backlog overfills a record", "room = limit / 8 * 7", "return nil", "TestReadersFromABacklogDoNotOverfillAnObject"),
		http("a redirect is followed", "return http.ErrUseLastResponse", "return nil", "TestARedirectIsNotFollowed"),
		http("a repeated write is refused", "unsure = unsure || r.writes()", "unsure = unsure && r.writes()", "TestAWriteThatWasRepeatedIsNotRefused"),
		http("a cache decides", "age > 0 &&", "age < 0 &&", "TestTheAnswerOfACacheIsRefused"),
	}
}

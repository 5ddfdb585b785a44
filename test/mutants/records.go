package main

// recordMutants break each condition that guards a grant, a token or a loss in package record.
func recordMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"record: " + name, "record/" + file, []change{{from, to}}, suite{"record", test}}
	}
	const everyFault, refusedCopy = "TestEveryFaultAtEveryRequest", "TestARefusalOfASecondCopyIsAnUnknownOutcome"
	return []mutant{
		in("snapshot.go", "a replica decides", "if r.Stale != nil {", "if false {", everyFault),
		in("inbox.go", "a request in a swap is told as refused", "r.applied = true", "r.applied = false", "TestACallerThatLeavesASwapIsNotRefused"),
		in("commit.go", "a remembered record decides", "latest = justLoaded || ", "latest = true || ", "TestAStaleCachedRecordNeitherGrantsNorRejects"),
		in("commit.go", "a failed swap counts", `case version != "":`, "case err == nil:", "TestAStaleCachedRecordNeitherGrantsNorRejects"),
		in("commit.go", "a grant has no deadline", "; !deadline.IsZero() {", "; false {", "TestALateGrantIsNotWritten"),
		in("decide.go", "a grant is not told to the store", "l.LastID != last", "l.LastID != last && false", "TestATransactionKeepsOthersOutButNotTheHolder"),
		in("decide.go", "a TTL counts from the earliest time that the store may have", "earliest.Clock + now.slack,", "earliest.Clock,", "TestAClaimLastsForItsTTLIfTheClockIsKnownRoughly"),
		in("snapshot.go", "a claim ends by the latest time that the store may have", "e.Expires <= latest }", "e.Expires <= latest && false }", "TestAClaimEndsOnlyByTheClockOfTheStore"),
		in("snapshot.go", "a reading of the clock never gets old", "return awake < maxAge && ", "return ", "TestARenewalLearnsThatTheClockWasSet"),
		in("snapshot.go", "a reading of the clock outlasts a sleep", "slept.Abs() <= clockReadGap+awake/slew", "slept == slept+0*clockReadGap", "TestAClaimLastsForItsTTLAfterTheMachineHasSlept"),
		in("clock.go", "a reading allows for too little drift", "since/drift", "since/slew", "TestAClaimLastsForItsTTLIfTheStoresClockIsFast"),
		in("snapshot.go", "a slow read is a clock that was set back", "clock.catchUp(behind)", "clock.catchUp(0*behind)", "TestASlowReadIsNoClockThatWasSetBack"),
		in("line.go", "the last token is not stored", "Last: l.Last, ", "", "TestAClockThatIsSetBackDelaysNobody"),
		in("line.go", "the record of another key counts", `if key != "" && key != b.Key {`, "if false {", "TestADamagedRecordIsAnErrorAndNoFreeLock"),
		in("line.go", "a record may go before its last token is past", "d := time.UnixMicro(int64(l.Last)).Sub(now.Wall)", "var d time.Duration", "TestARecordOutlastsItsClaimsAndTokens"),
		in("line.go", "a record may go before its claims end", "d = max(d, l.Entries[i].Expires-now.Clock)", "_ = i", "TestARecordOutlastsItsClaimsAndTokens"),
		in("line.go", "a waiter holds", "e.Held && e.Claim.ID == id", "e.Claim.ID == id", "TestHoldsAcceptsOnlyACurrentHolder"),
		in("repeat.go", "each failed swap has written", "if k.line.history.has(l.history) {", "if true {", "TestAStaleCachedRecordNeitherGrantsNorRejects"),
		in("repeat.go", "a refused swap has never written", "failed == nil && found.history", "false && failed == nil && found.history", everyFault),
		in("repeat.go", "each refused swap has written", "failed == nil && found.history.has(l.history)", "failed == nil && found != nil", refusedCopy),
		in("repeat.go", "a refusal stands after one failed load", "loads < 2", "loads < 1", refusedCopy),
		in("repeat.go", "a refusal stands without a look", "if driver.Late(ctx) != nil {", "if false {", refusedCopy),
		in("repeat.go", "no failed swap has written", "return slices.Contains(h.Writes,", "return false && slices.Contains(h.Writes,", everyFault),
		in("repeat.go", "a deleted record has had too many writes", "h.Serial >= sent.Serial+maxWrites && h.Serial < sent.Serial+maxSerialGap", "h.Serial >= sent.Serial+maxWrites || h.Serial+maxSerialGap < sent.Serial", "TestAFailedSwapHidesNoLoss"),
		in("repeat.go", "a grant that was sent twice is refused", "return false, retry.Unknown(err)", "return false, err", "TestARepeatedGrantIsNotRefused"),
		in("repeat.go", "a grant that was sent twice is refused later", "return len(r.swaps.failed) > 0", "return false", "TestARepeatedGrantIsNotRefused"),
	}
}

// sqlMutants do the same in package sqlstore.
func sqlMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"sqlstore: " + name, "sqlstore/" + file, []change{{from, to}}, suite{"test/sqlstore", test}}
	}
	pool := func(file, name, from, to, test string) mutant {
		return mutant{"sqlstore: " + name, "sqlstore/" + file, []change{{from, to}}, suite{"sqlstore", test}}
	}
	postgres := func(name, from, to string) mutant {
		return in("dialect.go", "PostgreSQL "+name, from, to, "TestConditionsOfPostgreSQL")
	}
	mysql := func(name, from, to string) mutant {
		return in("dialect.go", "MySQL "+name, from, to, "TestConditionsOfMariaDB")
	}
	sqlite := func(name, from, to string) mutant {
		return in("dialect.go", "SQLite "+name, from, to, "TestConditionsOfSQLite")
	}
	const replica = "TestALaggingReplicaDecidesNothing"
	hosts := func(file, name, from, to string) mutant {
		return mutant{"hosts: " + name, "sqlstore/pgnotify/" + file, []change{{from, to}}, suite{"sqlstore/pgnotify", "TestWhichHostGetsAConnection"}}
	}
	addresses := func(name, from, to, test string) mutant {
		const dir = "cmd/pawl/internal/stores/database"
		return mutant{"mysql addresses: " + name, dir + "/mysql_addresses.go", []change{{from, to}}, suite{dir, test}}
	}
	by := func(dir, test string, m mutant) mutant { m.suite = suite{dir, test}; return m }
	return []mutant{
		{"sqlstore: SQLite repeats a request that has written", "record/repeat.go", []change{{`with %q", err.Error())`, `with %w", retry.Unknown(err))`}},
			suite{"test/sqlstore", "TestEveryFaultAtEveryRequestOfSQLite"}},
		in("busy.go", "SQLite gives up after a lost swap", "!errors.Is(err, errFileLocked) {", "!errors.Is(err, errFileLocked) || !errors.Is(err, driver.ErrRefused) {", "TestSQLiteWaitsForItsFileAfterALostSwap"),
		in("sqlstore.go", "a standby decides", `r.Stale = failed(s.d, "read", key, err)`, "", "TestEveryFaultAtEveryRequestOfPostgreSQL"),
		in("mysql_role.go", "a replica that takes writes decides", "if flaw != nil {", "if false {", replica),
		in("dialect.go", "a write goes to any server", "AND @@server_id = ?`", "AND ? IS NOT NULL`", replica),
		in("mysql.go", "a node of Galera that lags decides", "err == nil && p.galera", "err == nil && p.galera && false", "TestGaleraHasOneHolderAndRefusesHeld"),
		in("settings.go", "no setting is refused", "flaw != nil && !flaw.Accepted", "false", "TestRefusalsOfPostgreSQL"),
		in("held.go", "any claim may write", "lease.ID()); err != nil {", "lease.ID()); false {", "TestConditionsOfSQLite"),

		pool("pool.go", "one timeout of a connection ends a try", "try == 0 && workers", "try < 0 && workers", "TestATryOutlivesOneTimeoutOfItsFirstConnection"),
		pool("silent.go", "all pings through a small pool must answer", "enough = 1\n", "", "TestARenewalGetsPastTheDeadConnectionsOfAnotherPool"),
		pool("silent.go", "a slow pool is a dead one", "answered < idle && !silence", "answered < idle && !silence && false", "TestASlowWriteOnAnotherPoolIsNotInterrupted"),

		postgres("writes any version", "` AND version = $5`", "` AND $5::bigint IS NOT NULL`"),
		postgres("creates late", "` < $5::bigint`", "` <> $5::bigint`"),
		postgres("swaps late", "unchanged + ` AND ` + now + ` < $6`", "unchanged + ` AND ` + now + ` <> $6`"),
		postgres("grants late", "SKIP LOCKED) AND ` + now + ` < $6`", "SKIP LOCKED) AND ` + now + ` <> $6`"),
		postgres("grants beside a transaction", "` FOR UPDATE SKIP LOCKED) AND `", "` FOR NO KEY UPDATE SKIP LOCKED) AND `"),
		postgres("writes two rows late", "` < $6 FROM two)`", "` <> $6 FROM two)`"),
		postgres("grants in two rows beside a transaction", "two + `FOR UPDATE SKIP LOCKED`", "two + `FOR NO KEY UPDATE`"),
		mysql("writes late", "` < ? AND @@server_id", "` <> ? AND @@server_id"),
		mysql("swaps any version", "AND version = ? AND ` + allowed", "AND ? IS NOT NULL AND ` + allowed"),
		mysql("grants on any version", "WHERE l.version = ? AND", "WHERE ? IS NOT NULL AND"),
		mysql("grants beside a transaction", " LOCK IN SHARE MODE`", "`"),
		sqlite("creates late", "` < ? ON CONFLICT", "` <> ? ON CONFLICT"),
		sqlite("swaps late", "AND version = ? AND ` + now + ` < ?`", "AND version = ? AND ` + now + ` <> ?`"),
		sqlite("swaps any version", "WHERE name = ? AND version = ?", "WHERE name = ? AND ? IS NOT NULL"),

		addresses("each server of MySQL is the same", `return !second, nil`, `return true, nil`, "TestTheAddressesOfTwoDatabasesFail"),
		addresses("a replica of MySQL is a stranger", `!writes || flaw != nil`, `!writes && flaw != nil`, "TestTheAddressOfAReplicaIsNoSecondStore"),
		addresses("a node of Galera that is not ready counts", `values["wsrep_ready"] == "OFF"`, `false`, "TestOnlyAClusterWithSeveralWritersHasAnID"),
		addresses("a lone node of Galera has an ID that counts", ` && size != "1"`, ``, "TestOnlyAClusterWithSeveralWritersHasAnID"),
		addresses("a group with one primary has an ID that counts", `_mode"] == "OFF"`, `_mode"] != ""`, "TestOnlyAClusterWithSeveralWritersHasAnID"),
		addresses("the nodes of Galera are strangers", `return a.cluster == b.cluster, nil`, `return false, nil`, "TestTheAddressesOfGaleraAreOneStore"),

		{"hosts: the program does not wait for its first connection", "cmd/pawl/internal/doctor/ahead.go", []change{{"c.Choose()", "_ = c"}},
			suite{"cmd/pawl", "TestShortCommandsPassAFrozenHostOfPostgreSQL"}},
		hosts("choice.go", "two writers are not compared", "if i < 0 {", "if i < 99 {"),
		hosts("choice.go", "a slow host is overtaken", "case slices.ContainsFunc(before, answer.pending):", "case false:"),
		hosts("choice.go", "a full host is passed over", "case slices.ContainsFunc(before, answer.mayServeOthers):", "case false:"),
		hosts("choice.go", "later hosts are not heard", "case !r.waited &&", "case false &&"),
		hosts("choice.go", "silence ends a split", "(a.timedOut() || ", "("),
		hosts("choice.go", "an error ends a split", " || a.mayServeOthers())", ")"),
		hosts("choice.go", "a client moves to any server", "case w.lacksLocksOf(current.server):", "case false:"),
		hosts("choice.go", "a client leaves a full server", "case a.rejects(), a.mayServeOthers() &&", "case false &&"),
		by("sqlstore/pgnotify", "TestAServerThatRunsIsNotPassedOver", hosts("choice.go", "a host with a bad certificate is passed over", "(ours ||", "(ours && false ||")),
		by("sqlstore/pgnotify", "TestAServerThatRunsIsNotPassedOver", hosts("choice.go", "a closed database is passed over", "told && ", "told && false && ")),
		by("sqlstore/pgnotify", "TestTheEnvironmentGivesAHostItsTimeToConnect", hosts("hosts.go", "PGCONNECT_TIMEOUT is ignored", "one.ConnectTimeout = passOver", "")),
		hosts("server.go", "a stranger is a successor", "s.system == other.system && ", ""),
		hosts("server.go", "a client returns to a former primary", " || other.succeeds(s)", ""),
		hosts("hosts.go", "each connection compares", "all := current == nil || split != nil", "all := true"),
		by("sqlstore/pgnotify", "TestTwoPrimariesBehindOneNameAreDetected", hosts("hosts.go", "a standby is connected ahead", "return nil, errNoWriter", "")),
		by("sqlstore/pgnotify", "TestAnOlderConnectionAttemptDoesNotClearASplitBrain", hosts("choice.go", "an older round ends a split", "c.split != r.split", "false")),
		by("test/sqlstore", "TestAPromotionBesideThePrimaryIsRefused", hosts("hosts.go", "open connections outlast a split", "&& !h.choice.allows(", "&& false && !h.choice.allows(")),
		by("sqlstore/pgnotify", "TestWhichAddressGetsAConnection", hosts("addresses.go", "the last address is forgotten", "j > 0 {", "j > 99 {")),
		by("sqlstore/pgnotify", "TestWhichAddressGetsAConnection", hosts("addresses.go", "each address gets a wrong password", " || a.wrongPassword()", "")),
		by("sqlstore/pgnotify", "TestAStandbyHidesNoPrimaryOfItsName", hosts("addresses.go", "a standby hides a full primary", "worst = i", "")),
		by("sqlstore/pgnotify", "TestTheDoctorComparesEveryAddress", hosts("survey.go", "the doctor compares nothing", "h.choice.compare(all, a)", "")),
		by("sqlstore/pgnotify", "TestARequestReusesAnEarlyConnectionOrItsRecentLoginFailure", hosts("ahead.go", "a wrong password is sent twice", "return r.err", "return nil")),
		by("sqlstore/pgnotify", "TestTwoPrimariesBehindOneNameAreDetected", hosts("hosts.go", "only one of the addresses is asked", "len(list) == 1", "len(list) > 0")),
		by("sqlstore/pgnotify", "TestTwoPrimariesBehindOneNameAreDetected", hosts("server.go", "addresses that tell nothing are one server", "!at.local()", "false")),
	}
}

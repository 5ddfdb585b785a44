package main

func etcdMutants() []mutant {
	const (
		room       = "TestAGrantNeedsRoom"
		ended      = "TestAClaimThatHasEndedIsNotGranted"
		tokens     = "TestTokensExceedTheFloorAndAreStableAcrossRetries"
		oldLease   = "TestNobodyHoldsByTheLeaseOfAnAttemptBefore"
		copies     = "TestNoCopyOfAnAcquireEndsTheGrantOfAnother"
		changed    = "TestACallThatHasChangedTheLineIsNotRefused"
		mirror     = "TestGrantsAreCorrectWhenTheMirrorMissesEvents"
		everyFault = "TestEveryFaultAtEveryRequest"
		when       = "TestHedgedRequestsBackOffWhileAllMembersAreSlow"
		twice      = "TestEachRequestMayArriveTwice"
		try        = "TestATryWaitsOnlyForSharesThatLeaveRoom"
		logins     = "TestStreamsLogInOnlyAfterARejection"
	)
	in := func(file, name, from, to, test string) mutant {
		return mutant{name, "etcd/" + file + ".go", []change{{from, to}}, suite{"etcd", test}}
	}
	return []mutant{
		// The suite of every fault must find these without knowing of them.
		in("waitergroup", "a mirror grants",
			"l, err := q.read.readUpTo(ctx, a.backend, a.claim.Key, h)", "l, err := &h.guess, error(nil)", everyFault),
		in("release", "a refused copy refuses the release",
			"b.checkRefusal(ctx, err, receipt, hasMine)", "err", everyFault),
		in("revoke", "a refused copy refuses the force",
			"return len(kvs) > 0 &&", "return false &&", everyFault),

		in("revoke", "a force forgets which foreign holder it saw", "r.sent, r.create = true, own.create", "r.sent = true", "TestForceDeletesAForeignHolderThatRewritesItsKey"),

		in("leaderless", "leaderless: a cut-off member keeps requests", "members < 2", "members < 9", "TestALeaderIsCutOffFromItsPeers"),
		in("leaderless", "leaderless: a write is repeated unnoticed", "repeatable && ", "", "TestAClusterRequestFirstRequiresALeaderExceptInAnElection"),
		in("leaderless", "leaderless: an election multiplies all requests", "b.electing.Store(true)", "", "TestAClusterRequestFirstRequiresALeaderExceptInAnElection"),
		in("leaderless", "leaderless: one member feigns an election", "rotates := c.grpc == b.client.ActiveConnection()", "rotates := true", "TestAConnectionToOneMemberRequiresNoLeader"),

		in("login", "etcd login: each stream logs in", "mayReuse && ", "mayReuse && false && ", logins),
		in("login", "etcd login: a rejected keep-alive keeps its ticket", "staleTicket(rpctypes.Error(err)) || ", "", logins),
		in("login", "etcd login: a rejected watch keeps its ticket", "|| watchDenied(watch", "|| false && watchDenied(watch", logins),
		in("leases", "etcd login: a rejected keep-alive is not retried", "if staleTicket(err)", "if false", logins),

		in("try", "etcd try: a waiter's last attempt waits", "own != nil && !a.queuedTries.has(a.id)", "false", try),
		in("try", "etcd try: it leaves the queue that it joined", "a.queuedTries.add(a.id)", "", try),
		in("try", "etcd try: it always joins the queue", ".create > w.revision", ".create > 0", try),
		in("try", "etcd try: it waits for a dead waiter", "case stalled >= ", "case false && stalled >= ", try),
		in("try", "etcd try: a slow store counts as a dead waiter", "stallReads*w.slowestRead", "0", try),
		in("try", "etcd try: the next waiter counts as dead too", "w.create != create", "w.create == 0", try),
		in("try", "etcd try: it waits without end", "time.Since(w.began) > a.claim.TTL", "false", try),
		in("try", "etcd try: it overlooks a writer", "rest.setEntries(n, l.undecoded)", "", try),
		in("try", "etcd try: it ignores a waiter's capacity", "units > int64(e.Capacity)", "false", try),
		in("try", "etcd try: it ignores its weight", "units+int64(c.Weight)", "units+1", try),

		// A date ends only a kept claim, and only after an election.
		in("kept", "a date ends a running job", "e.Kept && ", "", "TestWallClockExpiryAppliesOnlyToKeptClaimsOfThisVersion"),
		in("kept", "a date ends the period of an older client", "e.RaftTerm != 0 && ", "", "TestWallClockExpiryAppliesOnlyToKeptClaimsOfThisVersion"),
		in("kept", "a date counts without an election", " && l.raftTerm != e.RaftTerm", "", "TestWallClockExpiryAppliesAfterARestart"),
		in("kept", "a date need not pass", "counts && left <= 0", "counts && left != 0", "TestWallClockExpiryAppliesAfterARestart"),
		in("acquire", "a date deletes whatever is there", "[]clientv3.Cmp{unmodified(e)}", "nil", "TestALateDeletionByWallClockExpirySparesANewHolder"),

		// A refusal says that nothing was done.
		in("leases", "a try whose key stays is refused", "if !a.put {", "if true {", changed),
		in("refusal", "each refused put was made", "failed == nil && shows(kvs)", "len(kvs) >= 0", "TestACallThatABusyServerRefusesSaysSo"),
		in("release", "a refused copy of a deletion refuses the release", "return len(kvs) == 0", "return false", changed),
		in("release", "a refused read after the deletion refuses the release", "return afterChange(err)", "return err", changed),
		in("revoke", "a refused read after the force refuses the force", "case unsure || r.sent:", "case unsure && r.sent:", changed),

		// A mirror only wakes.
		in("mirror", "a mirror's watch begins now",
			", clientv3.WithRev(resp.Header.Revision+1)", "", "TestAMirrorWatchesFromItsRead"),
		in("mirror", "a mirror leaves out holders",
			"!e.Held && i < place-2", "i < place-2", "TestACrowdReadsItsQueueOnce"),
		in("hint", "a mirror refuses",
			"err := a.verify(ctx, l); err != nil", "err := a.verify(ctx, l); err != nil && false", mirror),
		in("hint", "a lagging member confirms a refusal",
			", linearizable)", ", []clientv3.Op{linearizable}[:0]...)", "TestTokensExceedTheFloorUnderContention"),
		in("ahead", "a watch says who has left",
			"len(now.entries) == 1 && now.entries[0].create == e.create", "len(now.entries) < 0", mirror),

		in("wait", "all who lose a mirror scan the queue",
			"if b.mirror(c.Key).hint(c.ID) != nil {", "if false {", "TestWaitersAtTheGateUseANewMirror"),

		// A grant needs room.
		in("grant", "a new claim overlooks the others",
			`clientv3.Compare(clientv3.CreateRevision(a.names.line(lock)).WithPrefix(), "=", 0),`, "", room),
		in("grant", "a try overlooks a claim that came after its read",
			`"<", l.revision+1)`, `"<", l.revision+1<<20)`, room),
		in("grant", "a waiter is granted after its place has ended",
			"lease, unmodified(own))", "lease, a.unforced(l))", room),
		in("place", "a claim without a place overlooks later claims",
			"own != nil && !own.Held", "own == nil || !own.Held", room),
		in("record", "a foreign holder is overlooked",
			"last == hex(e.lease) || ", "", room),
		in("record", "a holder of another version is overlooked",
			" || otherVersion", " || false && otherVersion", "TestARecordOfAnotherVersionHolds"),
		in("renew", "a downgrade grows",
			" && c.Units() < own.claim(c.Key).Units()", "", room),

		// A claim that has ended stays so.
		in("grant", "a new claim overlooks its notice",
			`a.names.notice(lock, id)), "=", 0)`, `a.names.notice(lock, id)), ">", -1)`, ended),
		in("acquire", "a read overlooks a force",
			"l.notice != nil && l.notice.Force, own == nil", "own == nil", ended),
		in("grant", "a grant overlooks a force after its read",
			"{room, a.unforced(l), ", "{room, ", ended),
		in("acquire", "a forced claim queues",
			`"=", 0), a.unforced(l)}`, `"=", 0)}`, ended),
		in("waitergroup", "a forced claim joins a crowd",
			", a.unforced(&line{lock: m.lock})", "", ended),
		in("acquire", "a claim that has ended is granted again",
			"own == nil && a.wasGranted, ", "", ended),
		in("acquire", "a grant outlives the release that overtook it",
			"case err == nil && b.released.has(a.id):", "case false:", ended),
		in("acquire", "a kept claim is granted again",
			", own != nil && own.Kept:", ":", ended),
		in("renew", "a kept claim is renewed",
			" || own.Kept", "", ended),
		in("renew", "a waiter is renewed",
			" || !own.Held", "", ended),
		in("renew", "a renewal takes any token",
			" || !c.Downgrade && own.token() != c.Grant.Token", "", ended),
		in("grant", "a renewal brings a key back",
			"still, put := []clientv3.Cmp{unmodified(own)},", "still, put := []clientv3.Cmp{},", ended),
		in("revoke", "a force ends a claim that has gone",
			"lease, []clientv3.Cmp{unmodified(own)}, then...", "lease, nil, then...", ended),
		in("release", "a release overlooks a loss",
			`[]clientv3.Cmp{clientv3.Compare(clientv3.LeaseValue(key), "=", lease)},`, "nil,", ended),

		// Tokens.
		in("grant", "a new claim overlooks the floor",
			`clientv3.Compare(clientv3.CreateRevision(a.names.floor(lock)), "=", 0),`, "", tokens),
		in("grant", "a grant overlooks a floor after its read",
			`, clientv3.Compare(clientv3.ModRevision(a.names.floor(l.lock)), "=", l.floorMod)}`, "}", tokens),
		in("grant", "a grant leaves the floor as it is",
			"a.putFloor(l.lock, least+1)", "a.putFloor(l.lock, least)", tokens),
		in("grant", "a candidate beyond the clock counts",
			"f <= uint64(time.Now().Add(time.Second).UnixMicro())", "f > 0", tokens),
		in("renew", "a renewal lowers a floor that it has read",
			"floor < max(l.floor, uint64(l.revision)+1)", "floor < uint64(l.revision)+1", tokens),
		in("renew", "a renewal lowers a floor that came after its read",
			`clientv3.Compare(clientv3.ModRevision(b.names.floor(l.lock)), "=", l.floorMod),`, "", tokens),
		in("grant", "a renewal changes the token",
			"\trec.Token = own.token()\n", "", tokens),
		in("acquire", "a holder queues again",
			`clientv3.Compare(clientv3.CreateRevision(a.key), "=", 0), a.unforced(l)`, "a.unforced(l)", tokens),
		in("waitergroup", "a holder joins a crowd again",
			`clientv3.Compare(clientv3.CreateRevision(a.key), "=", 0), `, "", tokens),

		// Leases.
		in("acquire", "a put that nobody was told of can be lost",
			"a.wasGranted || !a.made && !a.holder || own.lease != a.first", "true", "TestALateRevocationOfAPlaceIsNoLoss"),
		in("grant", "a try holds by an old lease",
			"case !a.alone():\n\t\treturn driver.Grant{}, errChanged\n\t}\n\treturn a.granted(", "}\nreturn a.granted(", oldLease),
		in("grant", "a new claim holds by a lease that another copy has asked for",
			"case !a.alone():\n\t\treturn driver.Grant{}, errChanged\n\t}\n\treturn grantOf(", "}\nreturn grantOf(", copies),
		in("leases", "a claim holds by a lease that it has not made",
			"return a.made && ", "return ", oldLease),
		in("leases", "a claim holds by a lease that was asked for twice",
			"f.id == a.first && f.asked == 1\n", "f.id == a.first\n", copies),
		in("leases", "two backends have the same first lease",
			"f.id = randomLeaseID()", "f.id = a.id", copies),
		in("leases", "a refused copy revokes the lease of another",
			"case a.made && (", "case (", copies),
		in("leases", "a beaten try keeps its lease",
			"if a.alone() {", "if false {", "TestATryThatLosesARaceToAReaderIsGrantedInSevenRequests"),
		in("leases", "a release forgets an attempt without an answer",
			"first.unsure {", "first.unsure && false {", "TestAReleaseStopsALatePutAfterAGrantElsewhere"),
		in("leases", "a repeat keeps a lease that it does not need",
			"if a.made && own != nil", "if false && own != nil", "TestARepeatElsewhereLeavesNothing"),
		in("leases", "a refused try revokes the holder that it has put",
			"if a.holder && ", "if false && ", "TestARefusalAfterThePutIsNoLossForARepeat"),
		in("leases", "revocations pile up behind releases",
			"b.revoking.Load() >= maxRevoking", "false", "TestReleasesWaitWhileRevocationsPileUp"),
		in("renew", "a slow renewal moves a claim to an older lease",
			" && own.lease == parseRef(r.claim.Grant.Ref).lease", "", "TestARenewalNeverMovesToAnOlderLease"),
		in("version", "an unsafe release grants",
			`case flaw(version) != "":`, "case false:", "TestAnUnsafeReleaseIsRefused"),

		// Copies feed no overload.
		in("exchange", "the pauses between copies shrink", "max(wait, pauseEnd", "max(pauseEnd", when),
		in("exchange", "a slow answer begins no calm", "answered(failure) || tried", "tried", when),
		in("exchange", "each timeout begins a calm", "triedSpare.Load() && ", "", when),
		in("exchange", "a quicker copy begins a calm", " && driver.Late(ctx) != nil", "", when),
		in("hedgepause", "a calm has no limit", "min(2*took, maxHedgePause)", "2*took", when),
		in("renew", "a renewal waits for the end of a calm",
			"withUrgency(ctx, true)", "withUrgency(ctx, false)", "TestARenewalGetsPastAFrozenMemberDuringAHedgePause"),

		// Requests that are slow, repeated or long.
		in("exchange", "a slow request is given up for its copy",
			"overdue.Store(true)", "cancel()", "TestAResponseSlowerThanTheHedgeDelayIsAccepted"),
		in("exchange", "a repeated renewal ends its own lease",
			"len(kvs) == 1 && kvs[0].Lease == int64(lease)", "len(kvs) < 0", twice),
		in("release", "a repeated release is a loss",
			"len(kvs) == 1 && string(kvs[0].Value) == mine", "len(kvs) < 0", twice),
		in("release", "a release takes any receipt for its own",
			" && string(kvs[0].Value) == mine", "", "TestARepeatedReleaseLeavesALeaseThatIsUsedAgain"),
		in("kept", "a date is measured from the grant",
			"time.Now().Add(keep)", "time.UnixMicro(own.At).Add(keep)", "TestWallClockExpiryIsMeasuredFromTheRelease"),
		in("acquire", "the longest key takes the shortcut",
			" && len(a.key) <= longKey", "", "TestTheLongestKeyFitsEachRequest"),
	}
}

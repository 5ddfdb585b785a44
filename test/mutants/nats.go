package main

func natsMutants() []mutant {
	everyFault := suite{"nats", "TestEveryFaultAtEveryRequest"}
	const (
		leaves     = "TestAClientLeavesAServerThatIsCutOffFromItsPeers"
		stays      = "TestAClientStaysAlthoughAnotherServerCanWrite"
		noMajority = "TestWithoutAMajorityNoKeyIsHeldAndNoClientMoves"
		waits      = "TestOnlyTheFirstProbeAfterACrashWaitsForTheElection"
		longOutage = "TestALongOutageCostsOneProbeAtATime"
		learns     = "TestTheFailoverLearnsOfSwapsAndOfTheFirstRead"
		repeats    = "TestAProbeAfterAnElectionIsRepeatedIfABalancerLeadsBack"
	)
	partition := func(name, file, from, to, test string) mutant {
		return mutant{"NATS partition: " + name, file, []change{{from, to}}, suite{"nats", test}}
	}
	return []mutant{
		partition("a free key is held", "record/advice.go", "s.grants && !replicated", "s.grants || replicated", noMajority),
		partition("a client moves without a write", "nats/probe.go", "return canWrite(ctx, other)", "return ctx != nil", noMajority),
		partition("a client moves in a stall", "nats/failover.go", "!f.prober.canWriteThrough(ctx, server, connects)", "connects == 0", "TestAClientBehindOneAddressStaysWhileTheLeaderStalls"),
		partition("a client moves to another cluster", "nats/probe.go", "other.ConnectedClusterName() != p.nc.ConnectedClusterName()", "false", stays),
		partition("a client moves in a burst", "nats/failover.go", "f.acknowledged.Add(1)", "", stays),
		partition("a client leaves a frozen server early", "nats/failover.go", "f.isCutOff(ctx, awaitsElection) && ", "", stays),
		partition("a client moves to an untested server", "nats/failover.go", "f.target.Store(&server)", "", leaves),
		partition("a new client gives up before it moves", "nats/nats.go", "s.failover.awaitMove(ctx)", "false", leaves),
		partition("a probe verifies an advertised address", "nats/probe.go", `p.tlsName != "" &&`, "false &&", leaves),
		partition("a long list starts a probe", "nats/list.go", "guardWith(ctx, nil,", "guard(ctx,", "TestALongListOnAHealthyClusterStartsNoProbe"),
		partition("a denied probe fails a write", "nats/errors.go", "f.probeDenied(err) &&", "false &&", "TestADeniedProbeDoesNotFailAPermittedWrite"),
		partition("probes start in an election", "nats/failover.go", "= electionTimeout,", "= overdue,", "TestAnElectionCostsNoLogin"),
		partition("probes wait in a silent cut", "nats/failover.go", "newOutage && leaderGone(ctx, f.nc)", "newOutage", waits),
		partition("probes wait in every check", "nats/failover.go", "f.worked.Swap(false)", "f.worked.Load()", waits),
		partition("probes wait in one outage only", "nats/failover.go", "f.worked.Store(true)\n\t\t\tcancel()", "cancel()", waits),
		partition("probes stay open", "nats/probe.go", "defer other.Close()", "", longOutage),
		partition("probes have no pause", "nats/failover.go", "workers.Sleep(f.ctx, overdue)", "", longOutage),
		partition("probes ignore swaps", "nats/nats.go", "s.failover.noteWrite(err)", "", learns),
		partition("probes ignore the first read", "nats/nats.go", "s.failover.noteFirstRead()", "", learns),
		partition("probes give up on a balancer", "nats/failover.go", "electionTimeout, probeConnects", "electionTimeout, 1", repeats),
		partition("probes repeat in every check", "nats/failover.go", "time.Now(), overdue, 1", "time.Now(), overdue, 2", repeats),
		partition("probes repeat on every address", "nats/probe.go", "server != p.nc.ConnectedUrl()", "false", repeats),
		partition("probes of the same server stay open", "nats/probe.go", "\t\tother.Close()", "", repeats),
		partition("probes end late after an election", "nats/failover.go", "if afterElection &&", "if false &&", "TestAfterAnElectionAServerWithoutALeaderIsLeftAtOnce"),
		partition("probes are wasted by a balancer", "nats/failover.go", "!= cutOff", `!= cutOff+"?"`, "TestAMoveIsRepeatedIfABalancerLeadsBack"),
		{"a deposed leader of NATS decides", "nats/confirm.go", []change{{
			"Config.Replicas < 2 {",
			"Config.Replicas < 9 {"}},
			everyFault},
		{"a leader of NATS without a majority decides", "nats/confirm.go", []change{{
			"	case err != nil:\n		return false, unwritten(key, err)\n",
			""}},
			suite{"nats", "TestSettingsOfACluster"}},
		{"a write that NATS has stamped too late counts", "nats/nats.go", []change{{
			"if late(stored.Header, stored.Time) {",
			"if stored == nil {"}},
			suite{"nats", "TestAClockSetForwardMakesNoSecondHolder"}},
		{"NATS hangs up before TLS, and is not asked again", "nats/open.go", []change{{
			"|| errors.Is(err, io.EOF)",
			"|| false && errors.Is(err, io.EOF)"}},
			suite{"nats", "TestSettingsOfTLS"}},
		{"one timeout of the connection to NATS ends a try", "internal/opening/lazy.go", []change{{
			"if workers.TimedOutEarly(ctx, err) {",
			"if workers.TimedOutEarly(ctx, err) && false {"}},
			suite{"internal/opening", "TestALazyBackendConnectsOnceMoreAfterATimeout"}},
	}
}

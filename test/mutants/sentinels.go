package main

// sentinelMutants break the rules for a Redis master that is cut off from its peers.
func sentinelMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"sentinel: " + name, file, []change{{old, new}}, s}
	}
	const (
		votes, follower    = "redis/internal/redisurl/votes.go", "redis/internal/redisurl/follower.go"
		nodeVotes, ioredis = "clients/node/src/redis/sentinel-votes.ts", "clients/node/src/redis/ioredis.ts"
		listening          = "redis/internal/redisurl/listening.go"
		replicas           = "cmd/pawl/internal/stores/redis/replicas.go"
	)
	rule := suite{"redis/internal/redisurl", "TestASuccessorNeedsAHigherEpochAndMoreSentinels"}
	leaves := suite{"redis/goredis", "TestAClientLeavesASentinelMasterThatIsCutOffFromItsPeers"}
	stays := suite{"redis/goredis", "TestAClientStaysOnASoundSentinelMaster"}
	stalls := suite{"redis/rueidis", "TestAClientStaysOnItsMasterWhileItsSentinelStalls"}
	majority := suite{"redis/internal/redisurl", "TestAMasterIsAbandonedOnlyIfAMajorityNamesAnother"}
	signs := suite{"redis/internal/redisurl", "TestOnlyAnOutageStartsAVote"}
	lookup := suite{"redis/internal/redisurl", "TestALookupCannotReachAMasterWithoutVotes"}
	nodeRule := suite{"test/clients", "TestTheNodePackage/sentinel-votes.test.mjs"}
	doctor := suite{"cmd/pawl/internal/doctor", "TestMinReplicasToWrite"}
	return []mutant{
		in("the epoch alone decides", votes, "s.sentinels <= best.sentinels", "false", stays),
		in("the count alone decides", votes, "s.epoch <= best.epoch", "false", rule),
		in("silent sentinels count for nothing", votes, "v[silent].sentinels, epoch}", "0, epoch}", rule),
		in("an unknown epoch is the lowest", votes, "best.epoch == unknownEpoch", "false", rule),
		in("the old master is dialled again", follower, "f.replaced.Store(c.address, nil)", "", leaves),
		in("votes have no pause", follower, "Sleep(n.closed, votePause)", "Sleep(n.closed, 0)", stays),
		in("rueidis keeps a silent sentinel", follower, "n.follower.Listening.leaveAbandoned(v)", "",
			suite{"redis/rueidis", "TestAClientLeavesASentinelThatFallsSilentWithItsMaster"}),
		in("rueidis leaves a stalled sentinel", listening, "!v.abandoned(*master)", "false", stalls),
		in("rueidis pings its sentinel", "redis/rueidis/open.go", "Dialer: o.Dialer,", "Dialer: net.Dialer{Timeout: o.Dialer.Timeout, KeepAlive: 3 * time.Second},", stalls),
		in("rueidis leaves a master that is still named", votes, " && master != address", "", majority),
		in("rueidis is interrupted in a lookup", listening, "< minSentinelSilence", "< 0",
			suite{"redis/internal/redisurl", "TestOnlyASilentSentinelConnectionIsClosed"}),
		in("a cancellation starts a vote", listening, "context.Canceled", "net.ErrClosed", signs),
		in("any error starts a vote", listening, `failure.Code(err) != ""`, "false", signs),
		in("a short timeout starts a vote", listening, ">= minOutage", ">= 0", signs),
		in("a past outage starts a vote", listening, "l.failingSince.Store(nil)", "", signs),
		in("READONLY starts no vote", listening, "case failure.ReadOnly(err)", "case false", signs),
		in("READONLY counts for ever", listening, " && time.Since(*at) < demotionTime", "", signs),
		in("a response cancels READONLY", listening, "l.failingSince.Store(nil)", "l.failingSince.Store(nil)\nl.demotedAt.Store(nil)",
			suite{"redis/internal/redisurl", "TestAResponseOfADemotedMasterDoesNotKeepTheSentinel"}),
		in("rueidis has the default keepalive", "redis/rueidis/open.go", "withKeepAlive(*u, o.Dialer)", "u",
			suite{"redis/rueidis", "TestTheKernelProbesTheConnectionToASentinel"}),
		in("an untracked client starts a vote", listening, "l.master.Load() == nil", "false", signs),
		in("a lookup reaches any master", listening, "last.votes[address].sentinels == 0", "false", lookup),
		in("a lookup reaches no new master", listening, " && last.votes[address].sentinels == 0", "", lookup),
		in("a lookup blocks the old master", listening, "address != last.oldMaster && ", "", lookup),
		in("a lookup never ends", listening, " && time.Since(last.began) < lookupTime", "", lookup),
		in("rueidis follows half of the sentinels", votes, "s.sentinels > quiet", "s.sentinels >= quiet", majority),
		in("rueidis leaves a healthy sentinel", votes, "quiet == 0, // the client's own sentinel will announce the failover\n\t\tlen(v) != 2", "len(v) > 2", majority),
		in("rueidis may reach a leftover sentinel", votes, "len(v) != 2", "false", majority),
		in("rueidis leaves after the outage", listening, "!l.inOutage()", "false",
			suite{"redis/internal/redisurl", "TestAResponseDuringTheVoteKeepsTheSentinel"}),
		in("Node goes by the epoch alone", nodeVotes, " && support(vote.master, votes).sentinels > own.sentinels", "", suite{"test/clients", "TestIORedisStaysOnASoundSentinelMaster"}),
		in("Node goes by the count alone", nodeVotes, "vote.epoch > own.epoch && ", "", nodeRule),
		in("Node keeps a silent sentinel's vote", ioredis, "() => votes.delete(key)", "ignore", nodeRule),
		in("Node's waiters listen to the old master", ioredis, "master !== lastMaster", `lastMaster === ""`, suite{"test/clients", "TestIORedisLeavesASentinelMasterThatIsCutOffFromItsPeers"}),
		in("the doctor misses an exact split", replicas, "p.required <= p.available()", "p.required < p.available()", doctor),
		in("the doctor ignores chained replicas", replicas, " - 1 + p.chained", " - 1", doctor),
	}
}

package main

// congestionMutants break what keeps go-redis from flooding a stalled server with handshakes.
func congestionMutants() []mutant {
	const gather, pools, batch = "internal/gather/gather.go", "redis/goredis/congestion.go", "redis/goredis/batch.go"
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"congestion: " + name, file, []change{{from, to}}, s}
	}
	lasting := suite{"internal/gather", "TestALastingCongestionDelaysABatchByTwoSeconds"}
	freeze := suite{"redis/goredis", "TestHandshakesDoNotProlongAFreeze"}
	rules := suite{"redis/goredis", "TestCongestionDependsOnPoolUseAndBatchLatency"}
	sharing := suite{"internal/gather", "TestRequestsShareABatchWhileThePoolIsCongested"}
	return []mutant{
		in("requests queue in the pool", gather, "inFlight > 0 &&", "false &&", sharing),
		in("other users of the pool come first", gather, "inFlight > 0 &&", "", sharing),
		in("a hanging batch blocks all others", gather, " && time.Since(g.began) < maxHoldBack", "", lasting),
		in("abandoned requests fill a batch", gather, "g.waiting[0].ctx.Err() != nil", "false", lasting),
		in("each request dials", pools, "pool.PendingRequests > 0 || ", "", freeze),
		in("a cluster has no batches", "redis/goredis/open.go", "c.AddHook(newBatchScripts(c))", "", freeze),
		in("a distant master has three batches in flight", batch, "g.Patience = clusterPatience", "",
			suite{"redis/goredis", "TestABatchForAClusterDoesNotWaitForEarlierOnes"}),
		in("a slow server gets more connections", pools, " || c.slow()", "", rules),
		in("a frozen shard makes batches larger", pools, "&& c.fast()", "&& false", rules),
		in("a frozen shard blocks every renewal", batch, "gather.Urgent(ctx)", "false",
			suite{"redis/goredis", "TestLeasesOutliveAFrozenShardBehindAProxy"}),
		in("every renewal dials", "redis/redis.go", " && b.mayExpireSoon(c)", "",
			suite{"redis/goredis", "TestRenewalsShareBatchesDuringAFreeze"}),
		in("late renewals dial a frozen master", batch, " && h.responsive()", "",
			suite{"redis/goredis", "TestRenewalsShareBatchesDuringAFreeze"}),
		in("a script gets another request's error", batch, "return unanswered(ctx)", "return context.Cause(ctx)",
			suite{"redis/goredis", "TestAScriptThatLeavesItsBatchReportsItsOwnTimeoutOrCancellation"}),
	}
}

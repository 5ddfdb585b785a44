package main

// burstMutants break the limit on attempts under way, and the batches of requests to Redis.
func burstMutants() []mutant {
	const limit, queue = "internal/attempts/attempts.go", "internal/attempts/queue.go"
	const gather, yield = "internal/gather/gather.go", "internal/gather/yield.go"
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"burst: " + name, file, []change{{from, to}}, s}
	}
	return []mutant{
		in("a request waits for a hanging batch", gather, "g.alone < maxAlone", "g.alone < maxAlone && g.sending == 0",
			suite{"internal/gather", "TestARequestOvertakesHangingBatchesAndTheirBacklog"}),
		in("a batch leaves without runnable callers", gather, "g.yielder.yield(runtime.Gosched)", "_ = runtime.Gosched",
			suite{"internal/gather", "TestCallersThatWakeTogetherShareABatch"}),
		in("each batch yields to a busy process", yield, "> slowYield", "> time.Hour",
			suite{"internal/gather", "TestASlowYieldPausesYielding"}),
		in("one key takes all turns", queue, "q.size-q.size/4", "q.size",
			suite{"internal/coretest", "TestABurstOnOneKeyDoesNotStarveOtherKeys"}),
		in("a batch takes one turn after the other", queue, "q.batches && waiting.Len() > 0", "false",
			suite{"internal/coretest", "TestABurstSharesTurnsWhereTheStoreBatchesByKey"}),
		in("an attempt is sent just before its deadline", queue, "min(2*q.took, t.timeout)", "0",
			suite{"internal/coretest", "TestABurstWithDeadlinesWastesNoAttempts"}),
		in("nobody finds that a stall is over", queue, "case q.probe == nil:", "case false:",
			suite{"internal/coretest", "TestABurstWithDeadlinesIsServedAfterAShortStall"}),
		in("an attempt is sent just before its caller leaves", queue, "time.Since(kind.leftAt) < 2*q.took", "false",
			suite{"serve", "TestABurstOfCallersWithTimeoutsIsServed"}),
		in("a cancelled caller keeps its turn", limit, "l.queue.remove(t)\n\t\treturn nil, err", "if t.element != nil {\nl.queue.remove(t)\n}\nreturn nil, err",
			suite{"internal/attempts", "TestACallerThatIsCancelledAsItsTurnComesPassesItOn"}),
		in("a turn outlasts its deadline", limit, "context.AfterFunc(ctx,", "context.AfterFunc(context.Background(),",
			suite{"internal/coretest", "TestACancelledAttemptCountsAsInFlightUntilItsResponseOrDeadline"}),
		in("a store that needs time has failed", limit, "errors.Is(err, retry.ErrEnding), ", "",
			suite{"internal/coretest", "TestABurstWaitsForAStoreThatIsRecovering"}),
		in("a Multi queues anew for each key", queue, "if t.front {", "if false {",
			suite{"internal/coretest", "TestABurstOfMultisFinishesWhatItBegins"}),
		in("callers that were passed over overtake a Multi", queue, " && !q.frontWaits()", "",
			suite{"internal/attempts", "TestAPriorityCallerGoesBeforeSkippedCallers"}),
		in("an attempt without an answer lowers the mean", queue, "if !answered {", "if false {",
			suite{"internal/attempts", "TestOnlyAResponseLowersTheMeanLatency"}),
		in("a try waits behind all waiters", "attempt.go", "r.Kind = attempts.Try", "r.Kind = attempts.First",
			suite{"internal/coretest", "TestABurstOfWaitersStarvesNoOtherKind"}),
		in("a waiter with a place needs a turn", "attempt.go", "r.Kind = attempts.Placed", "r.Kind = attempts.Begun",
			suite{"internal/coretest", "TestABurstDelaysNoHolderAndNoQueuedWaiter"}),
		in("the queue counts as an outage", "attempt.go", "+= queued - outage", "+= 0 * queued",
			suite{"internal/coretest", "TestWaitingBehindABurstDoesNotCountAsAnOutage"}),
		in("the server forgets places", "serve/attempt.go", "timer.Reset(ttl)", "timer.Reset(0)",
			suite{"serve", "TestAQueuedIDBypassesABurstForOneTTL"}),
	}
}

package main

func connectionMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"connections: " + name, file, []change{{old, new}}, s}
	}
	try := suite{".", "TestATryIsRepeatedOnceAfterAClosedConnection"}
	return []mutant{
		in("a try is repeated without end", "waiter.go", "w.attempts == 1 && retry.Disconnected", "retry.Disconnected", try),
		in("a repeated try leaves its first attempt behind", "waiter.go", "w.endHeld()", "w.answer.held", try),
		in("a repeated try says that nothing was done", "waiter.go", "retry.Unknown(err)", "err", try),
		in("the second copy decides", "internal/retry/disconnect.go", "&repeatedError{first, second}", "second", suite{".", "TestARepeatedForceReleaseDoesNotDenyItsFirstCopy"}),
		in("Redlock forgets the first copy", "quorum/hold.go", "second, true", "second, false", suite{"quorum", "TestTheFirstCopyOfAResentAcquireIsWithdrawn"}),
		in("go-redis keeps its closed connections", "redis/goredis/goredis.go", "n.dropClosedFor(ctx, key, err)", "", suite{"redis/goredis", "TestIdleConnectionsWereClosed"}),
		in("rueidis keeps its closed connections", "redis/rueidis/rueidis.go", "n.dropClosed(ctx, c, r.answer.NonRedisError())", "", suite{"redis/rueidis", "TestIdleConnectionsWereClosed"}),
		in("a wait that timed out keeps its channel", "redis/redis.go", "!held || !c.Queue", "!held", suite{"redis/goredis", "TestEndedWaitsLeaveNoSubscription"}),
	}
}

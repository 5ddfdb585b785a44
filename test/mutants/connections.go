package main

func connectionMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"connections: " + name, file, []change{{old, new}}, s}
	}
	try := suite{"internal/coretest", "TestATryIsRepeatedOnceAfterAClosedConnection"}
	once := suite{"internal/coretest", "TestAForeignHolderIsForcedOutOnlyOnce"}
	lateCopy := suite{"quorum", "TestTheFirstCopyOfAResentAcquireDoesNotLockTheKeyAfterItsRelease"}
	twice := suite{"internal/coretest", "TestARequestThatFailsTwiceShowsBothCauses"}
	refused := suite{"serve", "TestARefusedRepeatRemainsAnUnknownOutcome"}
	poolSize := suite{"redis/goredis", "TestOnlyAClusterGetsALargePool"}
	smallPool := suite{"cmd/pawl", "TestACommandKeepsFewConnectionsToACluster"}
	const repeat = "internal/retry/disconnect.go"
	return []mutant{
		in("the server withdraws a claim that still waits", "serve/waiter.go", "last && w.ownsClaim() {", "w.ownsClaim() {", suite{"serve", "TestAWaiterIsNotWithdrawnAfterAClosedConnection"}),
		in("a refused repeat counts as refused", repeat, "errors.Is(first, driver.ErrRefused)", "errors.Is(second, driver.ErrRefused)", refused),
		in("a denied repeat counts as denied", "serve/wire.go", "retry.SecondError(err) != nil", "false", refused),
		in("a partly delivered list starts again", repeat, "first = false", "", suite{"internal/coretest", "TestAPartlyDeliveredListIsNotRepeated"}),
		in("the second cause is hidden", repeat, "Unknown(e.second), ", "", twice),
		in("the second cause says that nothing was done", repeat, "Unknown(e.second)", "e.second", twice),
		in("a foreign holder is forced twice", "internal/retry/revoke.go", " && MayRepeatRevoke(holder, err)", "", once),
		in("an unsent force is not repeated", "internal/retry/revoke.go", "unique || errors", "unique || false && errors", once),
		in("a force takes a closed connection", "inspect.go", "_, _ = c.backend.Inspect(ctx, key, 1)", "", once),
		in("a force misses a slow node", "quorum/inspect.go", "b.reconnect(ctx, key)", "", suite{"quorum", "TestAForceReachesASlowNodeWhoseConnectionWasClosed"}),
		in("the CLI forces a foreign holder twice", "cmd/pawl/keep.go", " || !safe(err)", "", suite{"cmd/pawl", "TestAForcedReleaseSparesTheNextForeignHolder"}),
		in("a force after a prompt takes a closed connection", "cmd/pawl/force.go", "h.Foreign && !yes", "false", suite{"cmd/pawl", "TestAForcedReleaseSurvivesAConnectionClosedDuringThePrompt"}),
		in("a new password forces a foreign holder twice", "cmd/pawl/internal/relogin/backend.go", "first := err == nil", "first := true", suite{"cmd/pawl/internal/relogin", "TestANewPasswordDoesNotForceOutTheNextForeignHolder"}),
		in("etcd forces a foreign session twice", "etcd/revoke.go", "r.sent && own.create != r.create", "false", suite{"etcd", "TestARepeatedForceSparesTheNextLockOfAForeignSession"}),
		in("a try is repeated without end", "waiter.go", "w.attempts == 1 && retry.Disconnected", "retry.Disconnected", try),
		in("a repeated try leaves its first attempt behind", "waiter.go", "w.endHeld()", "w.answer.held", try),
		in("a repeated try says that nothing was done", "waiter.go", "retry.Unknown(err)", "err", try),
		in("the second copy decides", repeat, "&repeatedError{first, second}", "second", suite{"internal/coretest", "TestARetriedForceReleaseReportsAnUnknownOutcome"}),
		in("Redlock forgets the first copy of a grant", "quorum/hold.go", "resent = copiesSent > 1", "resent = false", lateCopy),
		in("Redlock releases a duplicate by the first token", "quorum/releasequeue.go", "if state == ballot.Never {", "if state == ballot.Asked {", lateCopy),
		in("Redlock forgets the first copy", "quorum/hold.go", "resent = true", "resent = false", suite{"quorum", "TestTheFirstCopyOfAResentAcquireIsWithdrawn"}),
		in("go-redis keeps its closed connections", "redis/goredis/goredis.go", "n.dropClosedFor(ctx, key, err)", "", suite{"redis/goredis", "TestIdleConnectionsWereClosed"}),
		in("rueidis keeps its closed connections", "redis/rueidis/rueidis.go", "n.dropClosed(ctx, c, r.answer.NonRedisError())", "", suite{"redis/rueidis", "TestIdleConnectionsWereClosed"}),
		in("pool: a cluster gets four connections", "redis/goredis/open.go", "u.Kind().Name != redisurl.Cluster", "true", poolSize),
		in("pool: a cluster exceeds max_active_conns", "redis/goredis/open.go", "(u, o.MaxActiveConns)", "(u, 0)", poolSize),
		in("pool: a command gets the large pool", "cmd/pawl/store.go", "small.Open()", "u.Open()", smallPool),
		in("pool: a command ignores pool_size", "cmd/pawl/store.go", ` || u.Get("pool_size") != ""`, "", smallPool),
		in("pool: SQL pings never pause", "sqlstore/silent.go", "p.pinged = began", "", suite{"sqlstore", "TestPingsOpenOneConnectionASecondToAFrozenServer"}),
		in("pool: the first SQL pings pause", "sqlstore/silent.go", ":= !newOutage", ":= (!newOutage || true)", suite{"sqlstore", "TestAShortLeaseOutlivesAFewStuckConnects"}),
		in("pool: slow SQL pings pause", "sqlstore/silent.go", " && d < reconnectEvery/2", "", suite{"sqlstore", "TestPausesBetweenPingsCostNoLeaseWithTheDefaultTTL"}),
		in("a wait that timed out keeps its channel", "redis/redis.go", "!held || !c.Queue", "!held", suite{"redis/goredis", "TestEndedWaitsLeaveNoSubscription"}),
	}
}

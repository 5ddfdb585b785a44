package main

func redisMutants() []mutant {
	twice := suite{"redis/goredis", "TestARequestThatIsCarriedOutTwiceIsNoLoss"}
	told := suite{"redis/goredis", "TestAGrantThatAnotherCopyHasToldIsNotUndone"}
	smaller := suite{"redis/goredis", "TestARequestFromBeforeADowngradeHearsOfIt"}
	return []mutant{
		{"a repeated grant on Redis can be undone", acquire, []change{{"int(last + 1)", "int(last)"}}, told},
		{"an undo on Redis ignores the fence", "redis/scripts/release.lua", []change{{"if ARGV[5] and ", "if false and "}}, told},
		{"a grant that stays on Redis gets a final error", "redis/durable.go", []change{{"case driver.Final(err):", "case false:"}},
			suite{"redis/goredis", "TestAShareThatCannotBeDurableIsWithdrawn"}},
		{"a renewal on Redis hides a downgrade", renew, []change{{"reply[4] = tonumber(w)", ""}}, smaller},
		{"a repeated grant on Redis hides a downgrade", acquire, []change{{"tonumber(tokens), tonumber(w)}", "tonumber(tokens)}"}}, smaller},
		{"a release on Redis ignores its receipt", "redis/scripts/release.lua", []change{{
			" or KEYS[6] and redis.call('GET', KEYS[6]) == ARGV[4]", ""}}, twice},
		{"any receipt on Redis answers for a release", "redis/scripts/release.lua", []change{{
			"redis.call('GET', KEYS[6]) == ARGV[4]", "redis.call('GET', KEYS[6])"}}, twice},
		{"a force on Redis ignores its receipt", "redis/scripts/revoke.lua", []change{{
			"if KEYS[6] and redis.call('GET', KEYS[6]) == ARGV[5] then return {1, now} end", ""}}, twice},
		{"dead connections of go-redis stay in the pool", "redis/goredis/pool.go", []change{{
			"== nil && !r.Answered()", "== nil && false"}},
			suite{"redis/goredis", "TestALeaseOutlivesAPoolOfDeadConnections"}},
		{"rueidis goes on with its dead shared connections", "redis/rueidis/rueidis.go", []change{{
			"if n.avoidsShared() {", "if false {"}},
			suite{"redis/rueidis", "TestDeadConnectionsAreDroppedTogether"}},
		{"a call waits for rueidis beyond its deadline", "redis/internal/deadline/deadline.go", []change{{
			"time.After(grace(ctx))", "time.After(time.Hour)"}},
			suite{"redis/rueidis", "TestACallDoesNotWaitForADialBeyondItsDeadline"}},
		{"a cancelled call leaves before rueidis", "redis/rueidis/deadline.go", []change{{
			"max(0, time.Until(end)) + closing", "0*time.Until(end) + closing"}},
			suite{"redis/rueidis", "TestACallerWaitsForItsCancelledRequest"}},
		{"a call waits for the timeouts of go-redis", "redis/goredis/goredis.go", []change{{
			"c.client.Options().ContextTimeoutEnabled = true", ""}},
			suite{"redis/goredis", "TestSlowStepsDoNotAddUpBeyondTheDeadline"}},
		{"a call waits for the map of a cluster", "redis/goredis/goredis.go", []change{{
			"n.master(ctx, name)", "n.cluster.MasterForKey(ctx, name)"}},
			suite{"redis/goredis", "TestSlowStepsDoNotAddUpBeyondTheDeadline"}},
		{"one node's confirmation hides a force from a release", "quorum/release.go", []change{{
			"confirmed(votes) < b.majority()", "confirmed(votes) == 0"}},
			suite{"quorum", "TestAReleaseTellsAForceThatOneNodeHasMissed"}},
	}
}

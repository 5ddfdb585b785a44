package main

func redisMutants() []mutant {
	twice := suite{"redis/goredis", "TestARequestThatIsExecutedTwiceReportsNoLoss"}
	told := suite{"redis/goredis", "TestAGrantThatADuplicateRequestHasReturnedIsNotUndone"}
	smaller := suite{"redis/goredis", "TestARequestFromBeforeADowngradeGetsTheReducedUnits"}
	scripts := suite{"redis/goredis", "TestScripts"}
	rising := suite{"redis/goredis", "TestTokensRiseWhenFencesGoAndTheClockIsSetBack"}
	leaving := suite{"redis/goredis", "TestReleasedKeysLeave"}
	evictions := suite{"redis/goredis", "TestEvictionsCanBeAllowed"}
	const release = "redis/scripts/release.lua"
	counter := func(name, file, old, new string, s suite) mutant {
		return mutant{"slot counter: " + name, file, []change{{old, new}}, s}
	}
	outdated := suite{"redis/goredis", "TestAReleaseWithAnOutdatedTokenChangesNothing"}
	lookalikes := suite{"redis/goredis", "TestServersThatAreOnlyLikeRedis"}
	cluster := suite{"redis/goredis", "TestARentedCluster"}
	survey := suite{"redis/internal/redisurl", "TestHostsOfTwoStoresAreRejectedUntilTheyJoin"}
	const oneStore = "redis/internal/redisurl/onestore.go"
	rented := func(name, file, old, new string, s suite) mutant {
		return mutant{"rented Redis: " + name, file, []change{{old, new}}, s}
	}
	return []mutant{
		rented("an outdated token releases a mutex", release, "'^' .. token .. '(.*)$'", "'^%d+(.*)$'", outdated),
		rented("an outdated token releases a share", release, "then state = nil end", "then end", outdated),
		rented("a key that is not declared counts as a missing right", "redis/scripts/rights.lua", "pcall(redis.pcall, ...)", "true, redis.pcall(...)", lookalikes),
		rented("flags are refused in unknown words", "redis/request.go", "|| failsOnFlags", "|| false && failsOnFlags", lookalikes),
		rented("a passing fault costs the flags", "redis/request.go", "return failure.Unexplained(err)", "return true", lookalikes),
		rented("any name of a certificate will do", "redis/internal/redisurl/dial.go", "{{Name: own}}", "{{Name: wrong.Certificate.DNSNames[0]}}", cluster),
		rented("the first host that answers decides", oneStore, "time.Since(began)+headStart", "time.Since(began)", survey),
		rented("a silent store ends the refusal of two", oneStore, "go s.survey(", "clear(s.hosts)\ngo s.survey(", survey),
		rented("a sound client compares its hosts again", oneStore, "s.refusal != nil && ", "", survey),
		rented("a narrow ACL hides a second master", "cmd/pawl/internal/stores/redis/address.go", "if forbidden(err) {", "if false {", suite{"cmd/pawl/internal/doctor", "TestTwoRedisMastersBehindOneAddress"}),
		rented("a skipped replay counts as durable", "cmd/pawl/internal/stores/redis/settings.go", "!aof, s.skipsReplay", "!aof", suite{"cmd/pawl/internal/doctor", "TestTheDefaultUserMustBeAbleToReplayLocks"}),
		rented("a fixed replay gets a warning", "cmd/pawl/internal/stores/redis/replay.go", "; fixed {", "; fixed && false {", suite{"cmd/pawl/internal/doctor", "TestTheDefaultUserMustBeAbleToReplayLocks"}),
		rented("a failover counts as two masters", "redis/internal/redisurl/members.go", "append(replicas.items, master)", "[]reply{master}", suite{"redis/goredis", "TestRentedSentinels"}),
		counter("the fast path ignores it", take, "high > now or ", "", rising),
		counter("a candidate may be below it", take, " or token ~= now", "", scripts),
		counter("the fast path of a first key ignores it", take, "(raises or not f)", "raises", scripts),
		counter("the fast path gives it a large block", take, "<= 16", "> 0", scripts),
		counter("a token may be below it", phase+"token.lua", "if not fencevalue and high > token then", "if false then", rising),
		counter("a token may equal it", phase+"token.lua", "  high = high + 1\n", "  high = high + 0\n", rising),
		counter("a first key ignores it", phase+"token.lua", "(raisecounter or not fencevalue)", "raisecounter", rising),
		counter("it falls with the clock", phase+"token.lua", "math.max(now, high)", "now", rising),
		counter("it takes a large block", phase+"token.lua", "block > 16 and 0 or ", "", scripts),
		counter("it ends before the clock is back", phase+"token.lua", " + (high - now) / 1000", "", scripts),
		counter("that of another incarnation is believed", phase+"token.lua", "hasquarantine and highincarnation ~= incarnation", "false", scripts),
		counter("the fast path shortens a fence above it", leave, " and string.sub(f, 1, 16) < high", "", scripts),
		counter("a release shortens a fence above it", release, " or high - last < 0", "", scripts),
		counter("the first keys lose their day", "redis/retention.go", "!b.first.admit(k.lock)", "true", leaving),
		counter("a quorum uses it", "redis/slotcounter.go", "case ofQuorum(id),", "case false,", suite{"redis/goredis", "TestRetentionOfAReleasedIDDependsOnItsKind"}),
		counter("one refusal of a proxy hides all", "redis/slotcounter.go", "deniedAtOnce(first) && ", "",
			suite{"redis/goredis", "TestAProxyThatRefusesOneSlotCounterHidesNoOther"}),
		counter("a passing fault hides it", "redis/slotcounter.go", "failure.Code(again) == failure.Code(err)", "again == nil || err != nil",
			suite{"redis/goredis", "TestFencesLastADayIfAProxyRejectsTheSlotCounter"}),
		{"the fast path grants after an eviction", take, []change{{"if evicts and ", "if false and "}}, evictions},
		{"acquire.lua grants after an eviction", phase + "eviction.lua", []change{{"at + #field", "at + #field - 1"}}, evictions},
		{"a quorum may allow an eviction", "redis/redis.go", []change{{" || ofQuorum(c.ID)", ""}}, evictions},
		{"a repeated grant on Redis can be undone", phase + "records.lua", []change{{"int(lasttoken + 1)", "int(lasttoken)"}}, told},
		{"an undo on Redis ignores the fence", "redis/scripts/release.lua", []change{{"if undoes and ", "if false and "}}, told},
		{"a grant that stays on Redis gets a final error", "redis/durable.go", []change{{"case driver.Final(err):", "case false:"}},
			suite{"redis/goredis", "TestAShareThatCannotBeDurableIsWithdrawn"}},
		{"a renewal on Redis hides a downgrade", renew, []change{{"reply[4] = tonumber(w)", ""}}, smaller},
		{"a repeated grant on Redis hides a downgrade", phase + "retry_record.lua", []change{{"tonumber(ownblock), tonumber(w)}", "tonumber(ownblock)}"}}, smaller},
		{"a release on Redis ignores its receipt", "redis/scripts/release.lua", []change{{
			" or KEYS[6] and redis.call('GET', KEYS[6]) == ARGV[4]", ""}}, twice},
		{"any receipt on Redis answers for a release", "redis/scripts/release.lua", []change{{
			"redis.call('GET', KEYS[6]) == ARGV[4]", "redis.call('GET', KEYS[6])"}}, twice},
		{"a force on Redis ignores its receipt", "redis/scripts/revoke.lua", []change{{
			"if KEYS[6] and redis.call('GET', KEYS[6]) == ARGV[5] then return {REVOKED, now} end", ""}}, twice},
		{"dead connections of go-redis stay in the pool", "redis/goredis/pool.go", []change{{
			"== nil && !r.Answered()", "== nil && false"}},
			suite{"redis/goredis", "TestALeaseOutlivesAPoolOfDeadConnections"}},
		{"rueidis goes on with its dead shared connections", "redis/rueidis/rueidis.go", []change{{
			"if n.avoidsShared() {", "if false {"}},
			suite{"redis/rueidis", "TestDeadConnectionsAreDroppedTogether"}},
		{"a call waits for rueidis beyond its deadline", "redis/internal/deadline/deadline.go", []change{{
			"time.After(grace(ctx))", "time.After(time.Hour)"}},
			suite{"redis/rueidis", "TestACallDoesNotWaitForADialBeyondItsDeadline"}},
		{"rueidis fails a request for the context of another", "redis/rueidis/deadline.go", []change{{
			"second := request()", "second := first"}},
			suite{"redis/rueidis", "TestTheContextOfAnotherRequestFailsNoLock"}},
		{"rueidis tells the refusal of a second copy", "redis/rueidis/deadline.go", []change{{
			"ok && refusal.IsNoScript()", "ok && refusal != nil"}},
			suite{"redis/rueidis", "TestARefusalAfterAnInterruptionIsAnUnknownOutcome"}},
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
			suite{"quorum", "TestAReleaseReportsAForcedReleaseThatOneNodeHasMissed"}},
	}
}

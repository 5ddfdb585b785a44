package main

import "strings"

// nodeRedisMutants remove the rules that the Node package has ported from redis/ and serve/.
func nodeRedisMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"node-redis: " + name, "clients/node/src/redis/" + file, []change{{old, new}}, s}
	}
	rule := func(name string) suite {
		return suite{"test/clients", "TestRedisRules/" + strings.ReplaceAll(name, " ", "_") + "/ioredis"}
	}
	busy := func(name string) suite {
		return suite{"test/clients", "TestABusyProcessRenewsOnANewConnection/" + name}
	}
	requests, settings := rule("same requests as Go"), suite{"test/clients", "TestTheSettingsOfRedisLibraries/ioredis"}
	return []mutant{
		in("a key is not escaped", "names.ts", "/[%}]/.test(key)", "/[%]/.test(key)", requests),
		in("a hash tag is ignored", "names.ts", "crc16(tag ?? lock)", "crc16(lock)", requests),
		in("any prefix is accepted", "names.ts", `"pawl.".startsWith(prefix) || `, "", settings),
		in("keyPrefix is ignored", "open.ts", "!prefix.startsWith(library.keyPrefix)", "!prefix", settings),
		in("a prefix in the Redis client's URL is ignored", "open.ts", "options[option] === undefined", "options[option] === null", settings),
		in("select is ignored", "store.ts", "if (problem) throw", "if (problem === \"\") throw", settings),
		in("a refused database or login is ignored", "ioredis.ts", ".on(\"error\", onEnd).on(", ".on(\"error\", ignore).on(", settings),
		in("a planned failover is not watched", "ioredis.ts", "const own = duplicate(true, graceMs);\n      const confirmMaster = masterCheck(own, votes);\n      const watching = new Promise<string>((resolve) => own.once(\"connect\", () => resolve(watch(own, onUnwatched, confirmMaster))));",
			"const [own, watching] = [duplicate(false, graceMs), Promise.resolve(String([watch, onUnwatched, masterCheck]))];", suite{"test/clients", "TestIORedisFollowsASentinelFailover/planned"}),
		in("a refused watch is ignored", "ioredis.ts", `subscribe("+switch-master");`, `subscribe("+switch-master").catch(ignore);`, suite{"test/clients", "TestIORedisRejectsSentinelsThatItCannotWatch/ioredis"}),
		in("discovered sentinels are forgotten", "ioredis.ts", "discovered = responsive;", "discovered = [];", suite{"test/clients", "TestIORedisOutlastsItsSentinels/ioredis"}),
		in("an unwatched master grants", "ioredis.ts", `sentinel.once("end", onUnwatched);`, "void onUnwatched;", suite{"test/clients", "TestIORedisOutlastsItsSentinels/ioredis"}),
		in("a refused dial may have run", "runner.ts", " && !(cause instanceof NotSent)", "", suite{"test/clients", "TestIORedisBearsADeadClusterNode/ioredis"}),
		in("ASKING ends the process", "ioredis-cluster.ts", "asking().catch(ignore)", "asking()", suite{"test/clients", "TestIORedisBearsADeadClusterNode/ioredis"}),
		in("only the startup nodes are dialled", "ioredis-cluster.ts", "known.length > 0", "known.length < 0", suite{"test/clients", "TestIORedisLocksWithAnUnresolvableStartupName/ioredis"}),
		in("a cluster without a responsive node is kept", "ioredis-cluster.ts", "refreshSlotsCache(endIfFailed)", "refreshSlotsCache(ignore)", suite{"test/clients", "TestIORedisFindsAClusterWhoseAddressesAllChange/ioredis"}),
		in("an idle watch is not kept alive", "ioredis.ts", "WATCH_KEEPALIVE = 5000", "WATCH_KEEPALIVE = 0", suite{"test/clients", "TestIORedisKeepsItsSentinelSubscriptionAlive/ioredis"}),
		in("an idle cluster refreshes in a loop", "ioredis-cluster.ts", "slotsRefreshInterval: undefined", "slotsRefreshInterval: 0", suite{"test/clients", "TestAnIdleIORedis4ClusterRarelyConnects"}),
		in("an ignored database gets no warning", "open.ts", `"db", "database", `, `"db", `, settings),
		in("a busy dial misses a failover", "ioredis.ts", "!== await dialled)", "=== dialled)", suite{"test/clients", "TestIORedisNoticesANewMasterDuringASlowDial/ioredis"}),
		in("a busy dial gets one turn", "link.ts", "DIAL_TIMEOUT, library.dialTurns", "DIAL_TIMEOUT, 1", busy("ioredis")),
		in("a busy link counts as idle", "link.ts", "turns = CONNECT_TURNS", "turns = Math.sign(CONNECT_TURNS)", busy("cluster")),
		in("a busy renewal has a deadline", "runner.ts", `request.op === "acquire" && now()`, "now()", busy("ioredis")),
		in("a busy cluster node gets one turn", "runner.ts", "? CONNECT_TURNS :", "? 1 :", busy("cluster")),
		in("a busy connect gets no grace", "library.ts", "timeoutMs + graceMs", "timeoutMs + 0 * graceMs", busy("node-redis")),
		in("a busy sentinel query gets no grace", "ioredis.ts", "SENTINEL_TIMEOUT + graceMs", "SENTINEL_TIMEOUT", busy("sentinel")),
		in("a busy slot refresh gets no grace", "ioredis-cluster.ts", ") + graceMs", ")", busy("cluster")),
		in("clocks have equal rates", "store.ts", "DRIFT = 0.01", "DRIFT = 0", rule("clock drift")),
		in("a lease counts from the reply", "store.ts", "waited_ms: Math.floor(sent - began)", "waited_ms: Math.floor(now() - began)", rule("slow grant")),
		in("the fast path has no deadline", "backend.ts", "storedTtl, server.deadline(request.end),", "storedTtl, 0,", rule("late acquire")),
		in("acquire.lua has no deadline", "backend.ts", "claim.capacity, server.deadline(request.end),", "claim.capacity, 0,", rule("late acquire")),
		in("a late request is not repeated", "backend.ts", "tries < 2", "tries < 1", rule("wrong clock reading")),
		in("a busy connection counts as idle", "link.ts", "if (!this.ended) this.#endAfter(IDLE_TIMEOUT);", "", suite{"test/clients", "TestTheNodePackage/redis-link.test.mjs"}),
		in("a check counts for ever", "server-state.ts", "CHECK_LIFE = 60_000", "CHECK_LIFE = 6e9", suite{"test/clients", "TestTheNodePackage/redis.test.mjs"}),
		in("a missing permission is ignored", "backend.ts", "missing.size > 0", "missing.size < 0", rule("missing permission")),
		in("the check leaves out the receipts", "backend.ts", "scriptKeys(names, names.receipts, names.counter)", "scriptKeys(names)", rule("narrow ACL")),
		in("a writable replica is only unavailable", "failure.ts", "|replica-read-only/", "/", rule("writable replica")),
		in("evictions are ignored", "backend.ts", "server.evicts = facts.includes(1)", "server.evicts = false", rule("eviction")),
		in("the fast path skips the quarantine", "backend.ts", " && !this.#settings.quarantineMs;", ";", rule("quarantine")),
		in("the fast path has no slot counter", "backend.ts", "names.claims, names.fence, names.counter]", "names.claims, names.fence]", rule("slot counter")),
		in("all keys keep their token for a day", "backend.ts", "FIRST_KEYS = 100", "FIRST_KEYS = 1e9", requests),
		in("a share takes the fast path", "backend.ts", "plain = claim.exclusive && ", "plain = ", requests),
		in("a long TTL takes the fast path", "backend.ts", "storedTtl <= DAY / 10 && ", "", requests),
		in("all releases have one number", "backend.ts", "++this.#releases;", "this.#releases + 1;", requests),
		in("a share's release has no receipt", "backend.ts", "scriptKeys(names, receipt, names.counter), [id, token,", "scriptKeys(names, names.counter), [id, token,", rule("duplicate release")),
		in("a refusal may have run", "runner.ts", "mayHaveRun ||= !refusal(cause) && ", "mayHaveRun ||= ", rule("refused or unknown release")),
		in("no failure may have run", "runner.ts", "mayHaveRun ||= !refusal(cause)", "mayHaveRun &&= !refusal(cause)", rule("refused or unknown release")),
		in("any reply is a number", "replies.ts", "Number.isSafeInteger(value) ? (value as number)", "request ? (value as number)", rule("foreign replies")),
		in("any reply renews", "backend.ts", "if (reply[0] !== CODE.done || integer(request, reply[1]) <= CODE.done) unreadable(request);", "", rule("foreign replies")),
		in("Go can't read the ID", "stored-claim.ts", `id.replaceAll("-", "")`, "id", rule("input limits")),
		in("a label may have a newline", "stored-claim.ts", `/[^ -~\x80-\u{10ffff}]|\p{Cs}/u`, `/\p{Cs}/u`, rule("input limits")),
		in("a once waits in the queue", "store.ts", "fields.wait_ms > 0 && !claim.every", "fields.wait_ms > 0", rule("waiting once")),
		in("a release ends the period", "store.ts", "claim.every && !retry ?", "claim.every && retry ?", requests),
		in("a renewal shortens the period", "store.ts", "Math.max(claim.ttl, claim.every && await this.#restOfPeriod(request, claim))", "claim.ttl", requests),
		in("a downgraded handle renews", "backend.ts", `typeof reply[3] === "number" && claim.exceeds(reply[3])`, "!reply", rule("downgraded handle")),
		in("a downgraded handle releases", "store.ts", "claim.weight > 1", "claim.weight < 1", rule("downgraded handle")),
		in("a replica is asked about a downgrade", "store.ts", "UNLIMITED, true)", "UNLIMITED, false)", requests),
		in("the first form of a handle counts nanoseconds", "stored-claim.ts", "firstForm ? t :", "firstForm && !t ? t :", rule("other handles")),
		in("a renewal waits for five seconds", "store.ts", "claim.names, claim.ttl / 3)", "claim.names)", suite{"test/clients", "TestTheNodePackage/redis.test.mjs"}),
		in("a dead connection is kept", "runner.ts", "else this.#retire(link);", "", rule("dead connection")),
		in("a closed connection fails a try", "runner.ts", "return link.ended !== undefined || refusal(cause) === \"READONLY\" || cause.message === CONNECTION_CLOSED", "return refusal(cause) === \"READONLY\"", rule("lost grant")),
		in("a former master fails a renewal", "runner.ts", `refusal(cause) === "READONLY" || cause`, "cause", rule("former master")),
		in("a loading server is a wrong address", "runner.ts", `refusal(cause) === "LOADING"`, `refusal(cause) === "none"`, rule("loading server")),
		in("a forgotten script is not sent", "runner.ts", `startsWith("NOSCRIPT")`, `startsWith("NOSCRIPT") && name !== "renew"`, rule("flushed scripts")),
		in("scripts always have flags", "runner.ts", "!flagless && rejectsFlags(cause)", "flagless && rejectsFlags(cause)", rule("no script flags")),
		in("a wake-up before the reply is lost", "store.ts", "        noteResponse(call);\n        // The lease", "        noteResponse(call);\n        alarm.due = Infinity;\n        // The lease", rule("early wake-up")),
		in("a silent subscription is kept", "wakeups.ts", "++unanswered > 2 || ", "++unanswered < 0 || ", rule("silent subscription")),
		in("a waiter without a subscription polls slowly", "wakeups.ts", "!this.#listening || place === 0", "place === 0", rule("no channels")),
	}
}

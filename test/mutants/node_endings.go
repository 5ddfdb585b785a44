package main

// nodeEndingMutants each let the Node package misreport how a wait or a lease ends, or leave a key locked.
func nodeEndingMutants() []mutant {
	in := func(name, file, from, to, test string) mutant {
		return mutant{"node-endings: " + name, "clients/node/src/" + file, []change{{from, to}}, suite{"test/clients", test}}
	}
	const (
		bun      = "TestALeaseKeepsTheTrueTimeUnderBun"
		clock    = "TestTheNodePackage/clock.test.mjs"
		abort    = "TestTheNodePackage/abort.test.mjs"
		closing  = "TestTheNodePackage/close.test.mjs"
		multi    = "TestTheNodePackage/multi.test.mjs"
		mistakes = "TestTheNodePackage/mistakes.test.mjs"
		outcomes = "TestTheNodePackage/outcomes.test.mjs"
	)
	return []mutant{
		in("whole seconds measure a lease", "clock.ts", "uptimeAtStart > 0 && uptimeAtStart % 1000 === 0", "uptimeAtStart < 0", clock),
		in("a precise uptime counts as whole seconds", "clock.ts", "byUptime % 1000 !== 0", "byUptime < 0", clock),
		in("a rounded reading sets the clock back", "clock.ts", "suspended = Math.max(suspended, sureLead);", "", clock),
		in("a pause counts as a suspend", "clock.ts", "sureLead > leastLead", "lead > leastLead", clock),
		in("fake timers count as a suspend", "clock.ts", "if (awake < 0) return byUptime;", "", clock),
		in("rounding shortens a suspend", "clock.ts", "lead - leastLead + 1000", "lead - leastLead", clock),
		in("a lagging uptime hides a suspend", "clock.ts", "leastLead = Math.min(leastLead, lead);", "", clock),
		in("Bun misses a short suspend", "clock.ts", "process.versions.bun ?", "process.versions.deno ?", bun),
		in("a failed read advances the clock on Bun", "clock.ts", "os.uptime() - 1", "os.uptime()", bun),
		in("an empty file hides a suspend on Bun", "clock.ts", "if (seconds > 0) return", "return", bun),

		in("an abort reason counts as a refusal", "claim.ts", "signal.throwIfAborted(); // Its reason", "// Its reason", abort),
		in("an abort reason counts as a response", "server.ts", "turn.came && isRefusal", "isRefusal", abort),
		in("a multi starts over after another lock's loss", "multi.ts", " && !waiting", "", abort),
		in("a multi's signal throws a later loss", "multi.ts", "lost.signal.reason ?? ", "", multi),
		in("a close uses up the period of a waiting multi", "lease.ts", "this.#retryAllowed || this.#provisional", "this.#retryAllowed", multi),
		in("a multi that has run leaves its job due", "multi.ts", "for (const lease of held) lease.countRun();", "", outcomes),

		in("a close from a listener overtakes the first", "server.ts", "settle(this.#close());",
			"const { closing } = this; this.closing = undefined; settle(this.#close()); this.closing = closing;", closing),
		in("a close leaves a lock silently", "lease.ts", "this.#warnOfFailedRelease(error as Error);", "", closing),
		in("a close warns of a lock that is gone", "lease.ts", "if (error instanceof GoneError) return;", "", closing),
		in("any lost lease warns of its release", "lease.ts", `this.#lossReason === "closed"`, `this.#lossReason !== ""`, closing),
		in("a warning names no key", "lease.ts", "message.includes(key) ?", "message ?", closing),
		in("a close gives up on a stopping server", "http-store.ts", "this.isChildProcess = transport.private", "this.isChildProcess = false", closing),
		in("a close repeats its release to any store", "lease.ts", "this.#server.isChildProcess && ", "", closing),
		in("a close repeats a denied release", "lease.ts", "isChildProcess && error instanceof UnavailableError", "isChildProcess", closing),
		in("a close repeats its release for ever", "lease.ts", " && elapsed() < resendFor", "", closing),
		in("a closed leader promises a retry", "election.ts", "if (server.closing) continue;", "", closing),
		in("a close ignores retryMs", "lease.ts", "this.#server.retryMs ?? RESEND_ON_CLOSE_FOR", "RESEND_ON_CLOSE_FOR", closing),

		in("a waiter has near misses", "claim.ts", "waitMs === 0 && this.fields.every_ms", "this.fields.every_ms", mistakes),
		in("a run in progress is a near miss", "protocol.ts", "if (holders?.[0]?.done) heldByFinishedRun", "heldByFinishedRun", mistakes),
		in("a faster machine turns the warning off", "near-miss.ts", "if (left > periodMs * 0.9) return;", "", mistakes),
		in("a rate limit is warned", "near-miss.ts", "if (seenRateLimit) return;", "if (left >= near) return;", mistakes),
		in("a retry is a second near miss", "near-miss.ts", "if (apart < periodMs - near) return;", "", mistakes),
		in("a longer interval is warned", "near-miss.ts", "if (wholePeriodsApart) ", "", mistakes),
	}
}

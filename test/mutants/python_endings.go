package main

// pythonEndingMutants remove the rules by which Python tells its caller how the work has ended, and leaves no lock behind.
func pythonEndingMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"python-endings: " + name, "clients/python/src/pawlock/" + file, []change{{old, new}}, s}
	}
	module := func(name string) suite { return suite{"test/clients", "TestOnePythonModule/" + name} }
	closing, outcomes, signals := module("test_close"), module("test_outcomes"), module("test_signals")
	multi, mistakes := module("test_multi"), module("test_mistakes")
	const (
		lease, server, nearMisses = "_lease.py", "_server.py", "_near_misses.py"
		connection, fromHandler   = "_transport/_connection.py", "if _signals.is_from_handler(error):"
	)
	return []mutant{
		in("a close leaves a lock in silence", lease, "if self in self._keeper.releasing:  # Otherwise", "if False:  # Otherwise", closing),
		in("a close warns of a lock that its holder released", lease, "if self in self._keeper.releasing:  # Otherwise", "if True:  # Otherwise", closing),
		in("a close warns of a lock that is gone", lease, "with suppress(GoneError):", "with suppress():", closing),
		in("each close warns again", lease, "if self._warned_of_failed_release:", "if False:", closing),
		in("an interrupted release is dropped", lease, "failure = interrupt\n            self._send_last_release()", "failure = interrupt", closing),

		in("a shared server gets a resend", server, "if not self.private:", "if False:", closing),
		in("a failing store gets a resend", server, "if not _may_be_stopping(error):", "if False:", closing),
		in("a stopping server gets no resend", server, "if STOPPING in str(error):", "if False:", closing),
		in("a broken connection gets no resend", server, "connection_error is not None and", "False and", closing),
		in("a timeout gets a resend", server, " and not isinstance(connection_error, TimeoutError)", "", closing),
		in("each lease extends the limit", server, "min(self._resend_until, now + RESEND_FOR)", "now + RESEND_FOR", closing),
		in("a closed leader promises a retry", "_election.py", `won[0]._loss_reason == "closed"`, "False", closing),
		in("each response extends the limit", server, "min(give_up, self._resend_until)", "self._resend_until", closing),
		in("the limit on resends outlasts a response", server, "            self._resend_until = math.inf\n", "", closing),
		in("a withdrawal gets no resend", "_claim.py", `send_last("withdraw", self._key, self._body(0))`, `send("withdraw", self._key, self._body(0), 1)`, closing),

		in("a close uses up the period of a job that never started", lease, " or self._job_is_due}", "}", closing),
		in("a job starts after a close has freed its period", lease, "if self._keeper.closed:", "if False:", closing),
		in("a resumed job does not count", lease, "once and not resumed", "once", closing),
		in("the job of a multi does not count", "_multi.py", "            lease._start_job()", "            pass", closing),
		in("the job of a task does not count", "_lock.py", "claim.operation)\n        lease._start_job()", "claim.operation)", outcomes),

		in("a multi expires during its release", "_multi.py", "lease._stop_before_release()", "pass", multi),
		in("a stopped lease is never released", lease, " or self._release_is_owed", "", multi),
		in("an expired lease gets a long timeout", lease, "if _clock.now() >= self._expires_at:\n            return LAST_TIMEOUT", "if False:\n            return LAST_TIMEOUT", multi),

		in("an exit hides a loss", "_held.py", "            self._warn_of_hidden_loss(error)\n", "", outcomes),
		in("an exit in a task hides a loss", "_tasks.py", "if isinstance(interrupt, SystemExit):", "if False:", outcomes),
		in("a failing exit warns of a loss", "_held.py", " and error.code in (None, 0)", "", outcomes),
		in("an exit after a close warns of a loss", lease, `in ("", "closed")`, `== ""`, outcomes),
		in("an exit names a key of a multi that was not lost", "_multi.py", " if lease._lost_key() is not None", "", outcomes),

		in("a request swallows a time limit", server, fromHandler, "if False:", signals),
		in("a real timeout counts as a time limit", server, fromHandler, "if isinstance(error, TimeoutError):", signals),
		in("a dial swallows a time limit", connection, fromHandler+"\n                raise\n            failure", "failure", signals),
		in("the check of a connection swallows a time limit", connection, fromHandler+"\n                raise\n        return False", "pass\n        return False", signals),
		in("a clean-up swallows a time limit", "_signals.py", " and not is_from_handler(error)", "", signals),
		in("the link swallows a time limit", "_transport/_link.py", fromHandler, "if False:", signals),
		in("a server's start hides a time limit", "_transport/_unix.py", fromHandler, "if False:", signals),
		in("an observer swallows a time limit", "_events.py", "if _signals.is_from_signal(error):", "if False:", signals),
		in("an observer's own error counts as a signal", "_signals.py", "was_interrupted and ", "", signals),
		in("a fence swallows a time limit", "_fence.py", fromHandler, "if False:", signals),

		in("a waiter is warned of near misses", "_claim.py", "if self.wait:  # A caller", "if False:  # A caller", mistakes),
		in("a mutex has near misses", "_claim.py", `if "every_ms" not in self._fields:`, "if False:", mistakes),
		in("a run in progress is a near miss", server, ` and answer["holders"][0].get("done") is True`, "", mistakes),
		in("a rate limit is warned of near misses", nearMisses, "if self._is_off:", "if False:", mistakes),
		in("another machine's run turns the warning off", nearMisses, "if left > period * 0.9:", "if False:", mistakes),
		in("one near miss warns", nearMisses, "self._last = now\n            return False", "self._last = now\n            return True", mistakes),
		in("a retry is a second near miss", nearMisses, "if now - last < period - near:", "if False:", mistakes),
		in("any two near misses warn", nearMisses, "abs(math.remainder(now - last, period)) < near", "True", mistakes),
	}
}

package main

func standInMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"stand-in: " + name, file, []change{{from, to}}, suite{"internal/overloadtest", test}}
	}
	const (
		file      = "standin.go"
		timing    = "standin_timing.go"
		options   = "TestADeliveredLeaseHasItsCallersOptions"
		skips     = "TestAGrantSkipsCallersThatCannotUseIt"
		withdraws = "TestAStandInWithdrawsAGrantThatItCannotDeliver"
		quiet     = "TestAQuietClientIsServedBesideOverloadedOnes"
		hangs     = "TestTimeoutsBlameAStoreThatHangs"
		inspect   = "TestInspectCountsEachCallerOnce"
	)
	return []mutant{
		in("handover.go", "there is none", "head.ctx.Err() != nil", "false", "TestAnOverloadedMutexKeepsServing"),
		in("handover.go", "another follows a store error", "head.ctx.Err() != nil", "true", "TestACallerGetsThePermanentErrorThatEndedAStandIn"),
		in(file, "it starts although nobody gave up", "!q.headGaveUp,", "false,", "TestWithoutATimeoutEachCallerSendsItsOwnRequest"),
		in(timing, "it starts for a waiter with time left", "time.Until(end) < w.waited()", "!end.IsZero()", "TestAWaiterWithMostOfItsTimeLeftGetsNoStandIn"),
		in("handover.go", "any waiter's exit dismisses it", "if i == 0 {", "if true {", "TestCancelledCallersDoNotStarveAPatientOne"),
		in(file, "it stays without waiters", "s.dismiss()\n\t\treturn", "return", inspect),
		in(file, "it stays for other options", "!s.sameRequest(waiters[0])", "false", options),
		in(file, "it stays for ever", "s.waited() > longestStay(gone)", "false", quiet),
		in(file, "it keeps the first caller's context", "s.values.borrow(waiters[0].ctx)", "", "TestNobodyReadsTheContextOfACallThatHasReturned"),
		in(file, "any claim will do", "w.lock.claim(true) == other.lock.claim(true) && ", "", options),
		in(file, "any Handover will do", " && w.lock.client.opts.Handover == other.lock.client.opts.Handover", "", options),
		in(file, "it delivers to other options", "!s.sameRequest(q.waiters[i])", "false", skips),
		in(file, "it delivers to a later call", "next.began > sent.At", "false", "TestACallGetsNoGrantThatWasRequestedBeforeIt"),
		in(file, "it delivers to a cancelled caller", "q.firstWaiting()", "min(0, len(q.waiters)-1)", skips),
		in(file, "it delivers to the last waiter", "q.firstWaiting()", "len(q.waiters) - 1", "TestAnOverloadedMutexKeepsServing"),
		in(file, "the lease has the first caller's options", "lock: next.lock", "lock: s.lock", options),
		in(file, "the lease counts from the response", "place: s.place}, sent)", "place: s.place}, now)", "TestADeliveredLeaseCountsFromItsRequest"),
		in(file, "it withdraws a delivered grant", "delivered = true", "delivered = false", "TestRandomCallers"),
		in(file, "it keeps an undelivered grant", "if !s.deliver(result.sent) {", "if !s.deliver(result.sent) && false {", withdraws),
		in(file, "it keeps its claim after a store error", "result.err)\n\t\ts.withdraw()", "result.err)", withdraws),
		in(file, "silence is no store error", "s.waited() > s.longSilence()", "false", hangs),
		in(file, "any dismissal is a store error", " && s.waited() > s.longSilence()", "", "TestAnEarlyDismissalDoesNotBlameTheStore"),
		in("handover.go", "a waiter ignores its attempt", "w.attempts = 1", "", hangs),
		in("handover.go", "hand-overs have no time limit", "now.At > k.handOverUntil", "false", "TestHandOversEndEarlyIfOtherClientsQueue"),
		in("handover.go", "an outage counts from its start", "caller.began", "head.began", "TestAnOutageFailsAWaiterAfterOneTTL"),
		in("handover.go", "the observer misses its waiters", "w.reportWaiting(held)", "", "TestTheObserverHearsOfEveryCallerThatWaits"),
		in("handover.go", "the observer misses its recipient", "w.reportWaiting(w.answer.held)", "", "TestTheObserverHearsOfEveryCallerThatWaits"),
		in(timing, "one cancellation limits the hand-overs", " || !s.lostCaller", "", "TestOneCancellationDoesNotOverloadABusyClient"),
		in("handover.go", "one timeout is never forgotten", "q.headGaveUp = false", "", "TestWithoutATimeoutEachCallerSendsItsOwnRequest"),
		in("attempt.go", "its attempts have the full timeout", "w.standIn != nil", "false", "TestALostResponseBlocksTheKeyOnlyBriefly"),
		in(timing, "its timeout stays short", "s.waited(), ", "", "TestASlowResponseDoesNotCostAPatientCallerItsPlace"),
		in(timing, "ratio: it starts after a third of the wait", "time.Until(end) < w.waited()", "time.Until(end) < 2*w.waited()", "TestAStandInStartsAtHalfOfTheWait"),
		in(timing, "ratio: it starts after two thirds of the wait", "time.Until(end) < w.waited()", "time.Until(end) < w.waited()/2", "TestAStandInStartsAtHalfOfTheWait"),
		in(timing, "ratio: silence counts after a whole wait", "s.callerWait / 2", "s.callerWait", hangs),
		in(timing, "ratio: any silence counts", "s.callerWait / 2", "0", "TestAnEarlyDismissalDoesNotBlameTheStore"),
		in(timing, "ratio: it stays for a whole wait", "gone.waited() / 4 * 3", "gone.waited()", "TestAStandInStaysForThreeQuartersOfAWait"),
		in(timing, "ratio: it stays for half a wait", "gone.waited() / 4 * 3", "gone.waited() / 2", "TestAStandInStaysForThreeQuartersOfAWait"),
		in(timing, "ratio: the clients share a whole wait", "next.waited() / 2", "next.waited()", "TestHandOversEndEarlyIfOtherClientsQueue"),
		in(timing, "ratio: each client gets half a wait", " / time.Duration(s.ahead+1)", "", "TestHandOversEndEarlyIfOtherClientsQueue"),
		in(timing, "ratio: hand-overs last one round trip", "3 * roundTrip", "roundTrip", "TestHandOversLastThreeRoundTrips"),
		in(timing, "ratio: its timeout has no minimum", ", minStandInTimeout)", ")", "TestAShortWaitLimitDoesNotFailAStandIn"),
		in("inspect.go", "Inspect counts it as a caller", " && q.standIn() == nil", "", inspect),
		in(timing, "no final attempt for the first waiter", "{q.waiters[0], ", "{", "TestWaitersFindAKeyThatWasFreedWithoutANotification"),
		in(timing, "no final attempt for the last waiter", ", q.waiters[len(q.waiters)-1]}", "}", "TestAStandInMakesAFinalAttemptForItsLastWaiter"),
		in(timing, "final attempts from far back", "s.answer.held.Place > 2 || ", "", "TestAStandInFarBackMakesNoFinalAttempt"),
		{"stand-in: the simulator finds two holders", file, []change{{"delivered = true", "delivered = false"}}, suite{"test/sim/world", "TestEveryPropertyHoldsUnderOverload"}},
	}
}

func leavingMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"leaving in time: " + name, file, []change{{from, to}}, suite{"internal/overloadtest", test}}
	}
	const (
		file  = "leave.go"
		which = "TestOnlySemaphoreWaitersOnASingleRoundTripStoreLeaveTheQueueEarly"
		spell = "TestAWaiterIsServedAfterASlowSpell"
	)
	const stall, late = "TestOnlyWaitersThatCameAfterAStallLeave", "TestALateAttemptToLeaveReplacesTheWithdrawal"
	return []mutant{
		in(file, "a mutex leaves", "w.claim.Exclusive() || ", "", which),
		in(file, "on every store", " || !w.lock.client.traits.SingleRoundTrip", "", which),
		in(file, "from a short queue", "!p.inLongQueue || ", "", which),
		in(file, "the weight does not count", "/w.claim.Weight", "", which),
		in(file, "before the final attempt", "!w.madeFinalTry", "false", "TestASlowFirstResponseDoesNotMakeAWaiterLeave"),
		in(file, "a round trip too early", "2*p.roundTrip", "3*p.roundTrip", "TestAWaiterStaysWhileAReleaseCanReachIt"),
		in(file, "without time for a Multi's later locks", "-w.timeForLaterLocks()", "", "TestAMultiLeavesInTimeForItsLaterLocks"),
		in("wait.go", "after a final attempt that is too late", " + w.timeForLaterLocks()", "", "TestAMultiLeavesInTimeForItsLaterLocks"),
		in(file, "by the slowest response", "min(cmp.Or(", "max(cmp.Or(", "TestOneSlowResponseDoesNotMakeAWaiterLeave"),
		in(file, "no return to the queue", "if w.untilLeaving() > 0 {", "if false {", spell),
		in(file, "no withdrawal of an unanswered attempt", "w.hasUnansweredAttempt()", "false", "TestAWaiterThatHasLeftWithdrawsAnUnansweredAttempt"),
		in(file, "right after a stall", "if p.metStall {", "if false {", stall),
		in(file, "a prompt response hides a stall", "p.lastPlace == 0", "true", stall),
		in(file, "the concurrency limit counts as a stall", "roundTrip > stallThreshold", "w.waited() > stallThreshold", "TestAWaitForTheConcurrencyLimitIsNoStall"),
		in("withdraw.go", "a withdrawal follows a late response", "w.leaving.due && ", "false && ", late),
		in("withdraw.go", "a late response hides an unanswered attempt", " && !w.hasUnansweredAttempt()", "", late),
		in("withdraw.go", "a refusal counts as leaving", "leavesQueue && errors.Is(r.Err, driver.ErrHeld)", "leavesQueue", late),
		in("attempt.go", "with the caller's deadline", "withoutDeadline{ctx}", "w.ctx", "TestALateAttemptToLeaveIsNotInterruptedAndLeavesNothing"),
		{"leaving in time: not on Redis", "redis/redis.go", []change{{"SingleRoundTrip:       true,", ""}}, suite{"redis/goredis", "TestAnOverloadedSemaphoreKeepsServing"}},
	}
}

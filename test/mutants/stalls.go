package main

func stallMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"stall: " + name, file, []change{{old, new}}, s}
	}
	stored := suite{"serve", "TestOnlyAClaimThatMayBeStoredIsWithdrawn"}
	return []mutant{
		in("refused attempts are withdrawn", "withdraw.go", "!w.mayBeStored", "false", suite{"internal/coretest", "TestAllCallersAreServedAfterARestart"}),
		in("a refusal hides an earlier attempt", "attempt.go", "= w.mayBeStored || ", "= ", suite{"internal/coretest", "TestAWaiterThatIsRefusedLaterStillLeavesTheQueue"}),
		in("the server withdraws refused attempts", "serve/waiter.go", " && w.mayBeStored", "", stored),
		in("a refusal hides the server's earlier attempt", "serve/waiter.go", "= w.mayBeStored || ", "= ", stored),
		in("withdrawals have no limit", "withdraw.go", "limit = c.withdrawals", "", suite{"internal/coretest", "TestAClientRecoversFromAStall"}),
		in("a cancelled waiter needs a turn", "withdraw.go", "if unanswered {", "{", suite{"internal/coretest", "TestACancelledWaiterLeavesTheQueueDespiteTheConcurrencyLimit"}),
		in("Close keeps the limit", "internal/attempts/withdrawals.go", "case <-w.closed:", "", suite{"internal/coretest", "TestConcurrentWithdrawalsAreLimitedUntilClose"}),
		in("a response waits for its withdrawal", "serve/withdraw.go", "Do(maxWithdrawalWait,", "Do(c.TTL,", suite{"serve", "TestWithdrawalsTakeTurnsAndDelayNoResponse"}),
		in("each acquire checks the permissions", "redis/clock.go", "/4, maxCheckWait)", "/4, 0)", suite{"redis", "TestConcurrentAcquiresShareOneCheck"}),
		in("acquires wait for a dead check", "redis/clock.go", "min(time.Until(end)/4, maxCheckWait)", "time.Until(end)", suite{"redis", "TestConcurrentAcquiresShareOneCheck"}),
	}
}

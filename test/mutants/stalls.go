package main

func stallMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"stall: " + name, file, []change{{old, new}}, s}
	}
	return []mutant{
		in("withdrawals have no limit", "release.go", "limit = c.withdrawals", "", suite{".", "TestAClientRecoversFromAStall"}),
		in("a cancelled waiter needs a turn", "release.go", "if late > 0 {", "{", suite{".", "TestACancelledWaiterLeavesTheQueueWithoutATurn"}),
		in("Close keeps the limit", "internal/attempts/withdrawals.go", "case <-w.closed:", "", suite{".", "TestWithdrawalsTakeTurnsUntilClose"}),
		in("a response waits for its withdrawal", "serve/withdraw.go", "Do(maxWithdrawalWait,", "Do(c.TTL,", suite{"serve", "TestWithdrawalsTakeTurnsAndDelayNoResponse"}),
		in("each acquire checks the permissions", "redis/clock.go", "/4, maxCheckWait)", "/4, 0)", suite{"redis", "TestConcurrentAcquiresShareOneCheck"}),
		in("acquires wait for a dead check", "redis/clock.go", "min(time.Until(end)/4, maxCheckWait)", "time.Until(end)", suite{"redis", "TestConcurrentAcquiresShareOneCheck"}),
	}
}

package main

// passingMutants break the rules by which a share passes waiters in memory, files and records.
func passingMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"passing: " + name, file, []change{{old, new}}, s}
	}
	const queue, order = "internal/backlog/queue.go", "record/internal/pace/order.go"
	backlog := func(test string) suite { return suite{"internal/backlog", test} }
	exact, wake := backlog("TestASharePassesExactlyThoseThatItDoesNotDelay"), backlog("TestWakeNotifiesThoseThatOneWriteCanGrant")
	howLong := suite{"record", "TestSharesPassAStalledWaiterOnlyAsItsKindAllows"}
	late := suite{"record/internal/pace", "TestQueuedSharesMakeWayForALateHolder"}
	return []mutant{
		in("no share passes", queue, "q.InOrder || c.Exclusive()", "true", suite{"record", "TestReadersRecoverAfterOneWrite"}),
		in("a reader passes a writer", queue, "!room.take(ahead) || ", "", suite{"memory", "TestConformance/Fairness"}),
		in("only the share's capacity counts", queue, "min(r.capacity, c.Capacity)", "c.Capacity", exact),
		in("later waiters count", queue, "break", "continue", exact),
		in("a reader passes a hidden writer", queue, " || q.hidesAfter(ahead.ID)", "", backlog("TestNoReaderPassesAHiddenWriter")),
		in("a foreign waiter ends the wake-ups", "internal/backlog/backlog.go", "passes && !mayPass", "passes", wake),
		in("a distant weight is passed for ever", order, "overdue >= 0 || ", "", howLong),
		in("new clients pass a distant weight for ever", order, " || lateness(h.Left, h.TTL) > 0", "", howLong),
		in("a dead waiter blocks a semaphore", order, " && overdue%yieldEvery < yieldFor", "", howLong),
		in("a dead reader blocks readers", "record/advice.go", "reads := e.Claim.Weight == 1", "reads := false", howLong),
		in("shares pass on a throttled key", order, "p.savesWrites(now, k), ", "", suite{"record/internal/pace", "TestNoSharePassesOnAThrottledKey"}),
		in("shares pass while a holder is late", order, ", k.holderIsLate()", "", late),
		in("releases fill a late holder's rest", order, "p.sharesQueued = true", "", late),
	}
}

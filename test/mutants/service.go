package main

// serviceMutants surprise a web service: they keep its strings, wrap its errors, or outlast it.
func serviceMutants() []mutant {
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"service: " + name, file, []change{{from, to}}, s}
	}
	const multiplex = "cmd/pawl/internal/multiplex"
	return []mutant{
		in("a lock keeps a borrowed key", "client.go",
			"strings.Clone(key)", `strings.TrimPrefix(key, "")`, suite{"internal/coretest", "TestBorrowedKeysAreReleased"}),
		in("a late write has borrowed words", "fence/fenceredis/queue.go",
			"strings.Clone(text)", "text", suite{"fence/fenceredis", "TestBorrowedStringsStayInALateWrite"}),
		in("a single error is joined", "errors.go",
			"return only", "return errors.Join(only)", suite{"internal/coretest", "TestOutcomes"}),
		in("a waiter waits for a subscription that has ended", "redis/subscriber.go",
			"<-n.client.Done()", "<-context.Background().Done()", suite{"redis", "TestASubscriptionEndsWithItsClient"}),
		in("a subscription outlasts its client", "redis/subscriber.go",
			"client: client,", "client: context.Background(),", suite{"redis", "TestASubscriptionEndsWithItsClient"}),
		in("serve trusts Inspect to keep its deadline", "serve/serve.go",
			"h.changes.Punctual =", "h.workers.Punctual =", suite{"serve", "TestAPunctualStoreThatIsSilentCausesATimeout"}),
		in("serve reports a timeout as a failure", "serve/lease.go",
			"later != nil || timedOut", "later != nil && timedOut", suite{"serve", "TestAPunctualStoreThatIsSilentCausesATimeout"}),
		in("a multiplexed request outlasts its caller", multiplex+"/connection.go",
			"c.cancel(m.id)\n\t\t\tcontinue", "continue", suite{multiplex, "TestACallerThatLeavesCancelsOnlyItsRequest"}),
		in("a shutdown abandons a multiplexed release", multiplex+"/connection.go",
			"c.running.Wait()", "", suite{multiplex, "TestShutdownFinishesTheLastRequestsOfAClientThatHasExited"}),
		in("a shutdown drops unread multiplexed requests", multiplex+"/multiplex.go",
			"time.Now().Add(drainTime)", "time.Now()", suite{multiplex, "TestShutdownFinishesTheLastRequestsOfAClientThatHasExited"}),
		in("multiplexed responses pile up", multiplex+"/connection.go",
			"c.out.awaitRoom()", "", suite{multiplex, "TestAClientThatStopsReading"}),
	}
}

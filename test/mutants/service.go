package main

// serviceMutants surprise a web service: they keep its strings, wrap its errors, or outlast it.
func serviceMutants() []mutant {
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"service: " + name, file, []change{{from, to}}, s}
	}
	return []mutant{
		in("a lock keeps a borrowed key", "client.go",
			"strings.Clone(key)", `strings.TrimPrefix(key, "")`, suite{".", "TestBorrowedKeysAreReleased"}),
		in("a late write has borrowed words", "fence/fenceredis/queue.go",
			"strings.Clone(text)", "text", suite{"fence/fenceredis", "TestBorrowedStringsStayInALateWrite"}),
		in("a single error is joined", "errors.go",
			"return only", "return errors.Join(only)", suite{".", "TestASingleErrorIsNotWrapped"}),
		in("a waiter waits for a subscription that has ended", "redis/subscriber.go",
			"<-n.client.Done()", "<-context.Background().Done()", suite{"redis", "TestASubscriptionEndsWithItsClient"}),
		in("a subscription outlasts its client", "redis/subscriber.go",
			"client: client,", "client: context.Background(),", suite{"redis", "TestASubscriptionEndsWithItsClient"}),
	}
}

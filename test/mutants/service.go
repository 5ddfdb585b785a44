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
		in("a subscription outlasts its client", "redis/subscriber.go",
			"s.run(client, n)", "s.run(context.Background(), n)", suite{"redis", "TestASubscriptionEndsWithItsClient"}),
	}
}

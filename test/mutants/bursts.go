package main

// burstMutants break the limit on attempts under way.
func burstMutants() []mutant {
	const limit, queue = "internal/attempts/attempts.go", "internal/attempts/queue.go"
	core, server := suite{".", "TestABurst"}, suite{"serve", "TestABurst"}
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"burst: " + name, file, []change{{from, to}}, s}
	}
	return []mutant{
		in("one key takes all turns", queue, "q.size-q.size/4", "q.size", core),
		in("a batch takes one turn after the other", queue, "q.batches && waiting.Len() > 0", "false", core),
		in("an attempt is sent just before its deadline", queue, "min(2*q.took, t.timeout)", "0", core),
		in("nobody finds that a stall is over", queue, "q.running == 0 || ", "", core),
		in("a turn outlasts its deadline", limit, "context.AfterFunc(ctx,", "context.AfterFunc(context.Background(),", core),
		in("a store that needs time has failed", limit, "errors.Is(err, retry.ErrEnding), ", "", core),
		in("a try waits behind all waiters", "attempt.go", "attempts.Try, timeout", "attempts.First, timeout", core),
		in("a waiter with a place needs a turn", "attempt.go", "r.Kind = attempts.Placed", "r.Kind = attempts.Begun", core),
		in("the queue counts as an outage", "waiter.go", "+= queued - outage", "+= 0 * queued", core),
		in("the server forgets places", "serve/attempt.go", "timer.Reset(ttl)", "timer.Reset(0)", server),
	}
}

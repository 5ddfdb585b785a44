package main

// nodeMemoryMutants break the store of Node's MemoryClient, which must behave as pawl serve does on mem://.
func nodeMemoryMutants() []mutant {
	by := func(test, name, file, old, new string) mutant {
		return mutant{"node-memory: " + name, "clients/node/src/memory/" + file, []change{{old, new}}, suite{"test/clients", test}}
	}
	in := func(name, file, old, new string) mutant {
		return by("TestTheNodePackage/memory-parity.test.mjs", name, file, old, new)
	}
	return []mutant{
		in("a try overtakes a waiter", "line.ts", "ahead.token > 0", "ahead.token >= 0"),
		by("TestTheNodePackage/shares.test.mjs", "a share takes a waiter's slot", "line.ts", "taken++;", "taken += 0;"),
		by("TestTheNodePackage/shares.test.mjs", "a nested read lock warns in an outage", "../nested-read.ts", "() => afterPause(queryStore)", "() => warn(key)"),
		in("a semaphore has one more slot", "line.ts", "taken < limit", "taken <= limit"),
		in("a reader joins a writer", "line.ts", "holder.capacity > 1", "holder.capacity > 0"),
		in("a release wakes nobody", "line.ts", "if (this.#entries.delete(id)) this.wake();", "this.#entries.delete(id);"),
		in("an error names the first holder", "line.ts", "b.expiry - a.expiry", "a.expiry - b.expiry"),
		in("a once is kept for its TTL", "line.ts", "entry.expiry = entry.periodEnd;", "entry.expiry += 0;"),
		in("a waiter that timed out stays in the queue", "store.ts", "else line.remove(entry.id);", ""),
		in("a cancelled waiter stays in the queue", "store.ts", ".remove(claimId(id));", ".remove(id);"),
		in("a reader does not wake the next", "store.ts", "line.wake();", ""),
		in("a retry is not allowed", "store.ts", "entry.every && !retry", "entry.every"),
		in("a released once can be renewed", "store.ts", "!entry || entry.done", "!entry"),
		in("a renewal shortens a period", "store.ts", "Math.max(storeTime() + entry.ttl, entry.periodEnd)", "storeTime() + entry.ttl"),
		in("a second release is a loss", "store.ts", "if (resumed) this.#released.add(id);", ""),
		in("a forced release looks like an expiry", "store.ts", "this.#forced.set(holder, why);", ""),
		in("a request does not yield", "store.ts", "await nextTurn();\n    contact", "contact"),
		in("tokens are a count", "store.ts", "Math.floor(storeTime() * 1000)", "0"),
		in("a short TTL is accepted", "checks.ts", "MIN_TTL = 100", "MIN_TTL = 1"),
		by("TestUnitTestsWithAMemoryClient/bun", "fake time ends a period", "clock.ts", `new buffer.File([], "").lastModified`, "Date.now()"),
		by("TestUnitTestsWithAMemoryClient/bun", "an edited token resumes", "store.ts", " && token === granted", ""),
		by("TestAMemoryClientThatIsImportedUnderFakeTimers", "a waiter sets a fake timer", "store.ts", "if (!timeoutsAreFake()) await", "await"),
	}
}

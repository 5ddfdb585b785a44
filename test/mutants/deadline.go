package main

// deadlineMutants let a holder count on time that a later renewal takes back.
func deadlineMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"deadline: " + name, file, []change{{from, to}}, suite{"internal/coretest", test}}
	}
	return []mutant{
		in("lease.go", "a rounded grant counts", "w.lock.reliableTTL(w.claim.TTL, w.claim.Grant.TTL)", "w.claim.Grant.TTL", "TestAOncesDeadlineDoesNotRelyOnARoundedTTL"),
		in("renewal.go", "the wait of a renewal counts", "l.lock.reliableTTL(claim.TTL, grant.TTL)", "grant.TTL", "TestAOncesDeadlineDoesNotRelyOnTheDelayOfAQueuedRenewal"),
		in("handle.go", "the period counts after Resume", ", resumed: true", "", "TestAResumedOnceStaysExclusive"),
		in("lock.go", "the period never counts", "case l.resumed && ", "case ", "TestAOnceOutlastsAnOutageInItsPeriod"),
		in("lock.go", "a rounded Grace counts after Resume", "asked > o.TTL:", "asked > o.TTL+o.Grace:", "TestAResumedLeasesDeadlineDoesNotRelyOnARoundedGrace"),
	}
}

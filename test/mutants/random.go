package main

// randomMutants are mistakes with periods and handles. The random test must find the first ones
// without knowing of them.
func randomMutants() []mutant {
	in := func(s suite, name, file, from, to string) mutant {
		return mutant{"periods and handles: " + name, file, []change{{from, to}}, s}
	}
	random := suite{"test/random", "TestRandom"}
	core := func(test string) suite { return suite{"internal/coretest", test} }
	return []mutant{
		in(random, "a Once repeats renewals by its period", "lease.go", "config.Pace = o.TTL", "config.Pace = 0"),
		in(random, "a handle from before a downgrade holds", "internal/handle/handle.go", "g.Units != 0", "false"),

		in(core("TestAOnceDetectsAForcedReleaseWithinItsTTL"), "a silent renewal stays open for the period", "internal/term/term.go", "pace < t.ttl", "false"),
		in(core("TestASlowResumeEndsNoMinHoldEarly"), "the time of a Resume counts twice", "handle.go", "c.now().At - h.Age", "sent.At - h.Age"),
		in(core("TestAWallClockThatIsSetForwardEndsNoResumedPeriod"), "the wall clock alone tells the age", "handle.go", "h.Every <= 0", "true"),
		in(core("TestALeaseEndsIfAnotherProcessDowngradesItsClaim"), "a writer ignores a downgrade", "renewal.go", "grant.Units < k.Units()", "false"),
		in(core("TestARenewalThatOurDowngradeOvertakesIsNoLoss"), "our own downgrade is a loss", "renewal.go", " && grant.Units < k.Units()", ""),
		in(core("TestAResumeThatRacesWithCloseDoesNotReleaseTheLock"), "a failed Resume releases", "release.go", "k.lease.lock.resumed && !k.lease.used", "false"),
	}
}

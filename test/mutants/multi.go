package main

// multiMutants each let a Multi overlook the loss of an earlier lease.
func multiMutants() []mutant {
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"multi: " + name, file, []change{{from, to}}, s}
	}
	suspension := suite{"internal/coretest", "TestAMultiFindsAnExpiryAfterASuspension"}
	return []mutant{
		in("a loss does not end the wait", "lease.go", "l.endWith(ctx, cancel)", "", suite{"internal/coretest", "TestAMultiTriesNoKeyAfterALoss"}),
		in("the oldest lease is not checked", "multi.go", " || !held[0].Valid()", "", suspension),
		in("Go has no final check", "multi.go", " || i == len(m.locks)-1", "", suspension),
		in("Python has no final check", "clients/python/src/pawlock/_multi.py", "leases.check()", "pass", suite{"test/clients", "TestOnePythonModule/test_multi"}),
		in("Node has no final check", "clients/node/src/multi.ts", "for (const lease of held) lease.check();", "", suite{"test/clients", "TestTheNodePackage/multi.test.mjs"}),
	}
}

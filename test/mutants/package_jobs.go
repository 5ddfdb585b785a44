package main

// packageJobMutants each let the Python or Node package skip a job silently, or keep a trace open.
func packageJobMutants() []mutant {
	in := func(name, file, from, to, test string) mutant {
		return mutant{"package-jobs: " + name, file, []change{{from, to}}, suite{"test/clients", test}}
	}
	const (
		python, node = "clients/python/src/pawlock/", "clients/node/src/"
		blocked      = "TestAOnceWaitsForABlockedKeyAndThenFailsInsteadOfSkipping/"
	)
	return []mutant{
		in("Python skips a blocked job", python+"_server.py", "return BlockedError(why)", "pass", blocked+"python"),
		in("Node skips a blocked job", node+"protocol.ts", "new BlockedError(why)", "new LockHeldError(why)", blocked+"node"),
		in("a resumed job ignores a late retry", python+"_client.py", "once=once,", "", "TestOnePythonModule/test_mistakes"),
		in("shared work joins a trace", node+"background.ts", "=== true) return run", "=== false) return run", "TestTheNodePackage/background.test.mjs"),
		in("pings join a waiter's trace", node+"redis/wakeups.ts", `import { inBackground } from "../background.js";`, "const inBackground = <T>(start: () => T): T => start();", "TestTheNodePackage/background.test.mjs"),
	}
}

package main

// endingMutants each leave a key locked, or report an ending that did not happen, in Go or the CLI.
func endingMutants() []mutant {
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"ending: " + name, file, []change{{from, to}}, s}
	}
	core := func(test string) suite { return suite{"internal/coretest", test} }
	const (
		supervise = "cmd/pawl/internal/supervise"
		waiting   = "cmd/pawl/internal/waiting"
		nearMiss  = "once_nearmiss.go"
	)
	var (
		inFlight   = core("TestCloseWaitsForAReleaseInFlight")
		panics     = core("TestAPanicInTheObserverLeavesNoKeyLocked")
		queue      = core("TestAPanicInTheObserverDoesNotBlockTheClientsQueue")
		periods    = core("TestCloseUsesUpThePeriodsOfAMultiOnlyIfItsWorkRuns")
		cause      = core("TestAnotherLocksErrorDoesNotSkipAJob")
		nearMisses = core("TestOnlyAScheduleIsWarnedOfNearMisses")
		withdrawal = suite{"serve", "TestAWithdrawalFreesTheKeyOfAnAttemptInFlight"}
		onLost     = suite{supervise, "TestACommandThatOnLostHasStoppedIsNoSuccess"}
		restart    = suite{waiting, "TestAWaiterTellsOfEachStageOfARestart"}
	)
	return []mutant{
		{"ending: Close overtakes a Release", "release.go", []change{{"c.beginStoreTask()", ""}, {"c.endStoreTask()", ""}}, inFlight},
		in("a second Close overtakes the first", "close.go", "c.storeTasks.Load() > 0", "false", inFlight),
		in("a second Close outlasts the first", "close.go", "defer c.settleStore()", "", core("TestEveryCloseGivesUpOnAHungRelease")),
		{"ending: a second Close waits for its own caller", "lease.go", []change{{".beginTask()", ".beginStoreTask()"}, {".endTask()", ".endStoreTask()"}},
			core("TestAnObserverThatClosesDoesNotWaitForItself")},

		in("a panic leaves the lease", "unwind.go", "\t\tl.discard()\n", "", panics),
		in("a panic leaves the claim", "unwind.go", "w.withdraw()", "", panics),
		in("a panic leaves a detached lock", "handle.go", "k.withdrawDetached()", "", panics),
		in("a panic leaves a Multi's earlier locks", "multi.go", "held.unwind()", "", panics),
		in("a panic in a Multi ends the enclosing lease", "unwind.go", "l.root != nil", "false", core("TestAPanicInAMultiFreesItsKeysWithoutWaitingForTheObserver")),
		in("a panic leaves the waiter queued", "unwind.go", "l = w.leaveClientQueue()", "", queue),
		in("a panic in Resume frees the key", "unwind.go", "case w.lock.resumed:", "case false:", core("TestAPanicInTheObserverLeavesAHandleUsable")),

		in("a waiting Multi uses up a period", "waiter.go", "l.used = w.multi == nil", "l.used = true", periods),
		in("a Multi's run does not count", "multi.go", "l.used = true", "_ = l", periods),
		in("a context's cause skips a job", "once.go", "errors.Is(err, ctx.Err()) || ", "", cause),
		in("a closed client's error skips a job", "once.go", " || errors.Is(err, ErrClosed)", "", cause),

		in("a running job is a near miss", nearMiss, "case !held.Holder.Done:", "case false:", nearMisses),
		in("a rate limit is warned", nearMiss, "m.isRateLimit = true", "", nearMisses),
		in("an early skip is a rate limit", nearMiss, "left > period-period/10", "false", nearMisses),
		in("a retry is a second near miss", nearMiss, "apart < period-near", "false", nearMisses),
		in("any two near misses are warned", nearMiss, "offWholePeriods < float64(near)", "offWholePeriods >= 0", nearMisses),

		in("a withdrawal overtakes its attempt", "serve/withdraw.go", "len(inFlight) == 0 ||", "true ||", withdrawal),
		in("a withdrawal knows only the latest attempt", "serve/inflight.go", "append(f.byID[id], returned)", "[]chan struct{}{returned}", withdrawal),
		in("a failed withdrawal is repeated", "serve/withdraw.go", "|| !confirmed", "|| !confirmed && false", suite{"serve", "TestAWithdrawalOnAFrozenStoreFailsAfterOneTimeout"}),

		in("a command that had finished counts as stopped", supervise+"/suspend.go", "reachedCommand = !exited", "reachedCommand = exited || true", onLost),
		in("a death by the signal of on-lost is imitated", supervise+"/loss.go", "exit.Code == 128+int(j.LostSignal)", "false", onLost),
		in("79 hides a command's own failure", supervise+"/loss.go", " && j.result(exit) == nil", "", onLost),
		in("any signal of on-lost means stop", supervise+"/loss.go", "j.LostSignal == syscall.SIGINT", "true", onLost),
		in("a loss at the release names another lock", supervise+"/loss.go", "j.leases.Lease(j.lostAtRelease.Key)", "j.leases.weakest()",
			suite{"cmd/pawl", "TestOutcomes/also"}),
		in("a quarantine looks like loading", waiting+"/tell.go", "return quarantined", "return starting", restart),
		in("loading looks like an outage", waiting+"/tell.go", "return starting", "return outage", restart),
		in("a stop signal leaves the first attempt behind", waiting+"/waiting.go", "stoppedJob && seen.trouble == nil", "false",
			suite{waiting, "TestAStopSignalDuringTheFirstAttemptLeavesTheJobDue"}),
		in("a stop signal uses up a period", "cmd/pawl/leases.go", "p.keepDue(r, &leases{all, s, ttl})", "",
			suite{"cmd/pawl", "TestAStopSignalThatArrivesWithTheGrantLeavesTheJobDue"}),
		in("a command that can't start uses up a period", "cmd/pawl/run.go", "p.keepDue(r, h)", "", suite{"cmd/pawl", "TestScripts/once"}),
	}
}

package main

// jobMutants mishandle a job's signals, its exit, or the report of its result.
func jobMutants() []mutant {
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"jobs: " + name, file, []change{{from, to}}, s}
	}
	const (
		cli     = "cmd/pawl"
		proc    = cli + "/internal/proc"
		waiting = cli + "/internal/waiting"
	)
	return []mutant{
		in("a loss at the deadline is a timeout", "serve/lease.go",
			" || errors.Is(r.Err, driver.ErrLost)", "", suite{"serve", "TestALossAtTheDeadlineIsNotATimeout"}),
		in("a TERM replaces the first KILL", proc+"/delivery.go",
			"case s == syscall.SIGKILL:", "case false:", suite{proc, "TestTheFirstKillReachesAProcessThatHadTerm"}),
		in("an old reload counts as the stop signal", proc+"/delivery.go",
			"return survived >= exitsWithin", "return false", suite{proc, "TestAnOldSignalDoesNotCountAfterACrash"}),
		in("a TERM stops the renewals of --for-pid", cli+"/forpid.go",
			"proc.Catch(syscall.SIGABRT)", "make(chan os.Signal, syscall.SIGABRT)", suite{cli, "TestTheKeeperSurvivesStopSignalsAndReleases"}),
		in("--for-pid releases during a stopped step", cli+"/forpid.go",
			"script.NoteStopSignal()", "", suite{cli, "TestAStoppedScriptKeepsItsLockUntilItsStepExits"}),
		in("--for-pid misses a step's later child", proc+"/script.go",
			"for time.Now().Before(deadline) {", "{", suite{cli, "TestAStoppedScriptKeepsItsLockUntilItsStepExits"}),
		in("--for-pid misses a late signal", proc+"/script.go",
			"min(stopSignalDelay, limit)", "0", suite{cli, "TestOtherProcessesDoNotKeepAScriptsLock"}),
		in("--for-pid waits for an unrelated command", proc+"/script.go",
			"p.parent != os.Getppid() || ", "", suite{cli, "TestOtherProcessesDoNotKeepAScriptsLock"}),
		in("--for-pid waits for the next command of init", proc+"/script.go",
			"p.started >= s.stoppedAt.Load()", "false", suite{cli, "TestAStoppedScriptInAContainer"}),
		in("--for-pid ignores the steps in a container", proc+"/script.go",
			"p.started >= s.stoppedAt.Load()", "true", suite{cli, "TestAStoppedScriptInAContainer"}),
		in("a TERM misses the workers of a failed reload", proc+"/delivery.go",
			"return d.ambiguous() && !d.typed", "return false", suite{cli, "TestATermAfterTheCommandHasExited"}),
		in("--for-pid outlives pawl release", cli+"/release.go",
			"defer wakeKeepers(hs)", "", suite{cli, "TestReleaseStopsTheKeeper"}),
		in("a skip hides a failure", cli+"/leases.go",
			"f.skipped = true", "", suite{cli, "TestASkipKeepsAResultThatIsBeingWritten"}),
		in("a near miss is silent", waiting+"/errors.go",
			"expiresSoon || oldEnough", "expiresSoon && oldEnough", suite{waiting, "TestASkipJustBeforeThePeriodExpiresIsNeverSilent"}),
	}
}

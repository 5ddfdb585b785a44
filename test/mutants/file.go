package main

// fileMutants break how the requests of a file backend share a write, its sweeps, and what outlives a reboot.
func fileMutants() []mutant {
	return []mutant{
		{"file: requests join a batch after it has read the clock", "file/batch.go", []change{
			{"fill := func() { batch = c.fill(batch) }", "fill := func() {}"},
			{"edit = c.waiters.Edit(", "batch = c.fill(batch)\nedit = c.waiters.Edit("}},
			suite{"file", "TestARequestBehindAPausedWriterGetsItsWholeTime"}},
		{"file: requests join a batch that has found no record", "file/recordfile.go", []change{{
			"op(newLine(), now)",
			"locked()\nop(newLine(), now)"}},
			suite{"file", "TestARequestBehindAPausedWriterFindsANewRecord"}},
		{"file: only the time makes a sweep due", "file/sweep.go", []change{{
			"%sweepKeys == 0",
			"%sweepKeys == sweepKeys"}},
			suite{"file", "TestSweepsKeepPaceWithNewKeys"}},
		{"file: a reboot ends persistent claims", "file/reboot.go", []change{{
			"!persistent(e) && !e.Kept",
			"!e.Kept"}},
			suite{"file", "TestPersistentClaimsOutliveARebootWhateverTheWallClockSays"}},
		{"file: a release with Keep is not persistent", "file/file.go", []change{{
			"l.persistKept(c.ID)",
			"_ = l"}},
			suite{"file", "TestAClaimUnderWhichNobodyWorksAgesByTheWallClockAfterAReboot"}},
		{"file: the wall clock says how long the machine was off", "file/reboot.go", []change{{
			"min(now.Clock, byWall)",
			"byWall"}},
			suite{"file", "TestPersistentClaimsOutliveARebootWhateverTheWallClockSays"}},
		{"file: the uptime of another machine counts", "file/reboot.go", []change{{
			"min(now.Clock, byWall)",
			"now.Clock"}},
			suite{"file", "TestADiskThatMovesToARunningMachineKeepsItsClaims"}},
		{"file: a night does not count for a minimum hold", "file/reboot.go", []change{{
			"e.Kept || e.Claim.Local",
			"e.Claim.Local"}},
			suite{"file", "TestAClaimUnderWhichNobodyWorksAgesByTheWallClockAfterAReboot"}},
		{"file: the wall clock ages a live share behind a kept one", "file/reboot.go", []change{{
			"for i := range l.Entries {\n\t\te, passed := &l.Entries[i], certain",
			"passed := certain\nfor i := range l.Entries {\ne := &l.Entries[i]"}},
			suite{"file", "TestOnlyTheKeptShareOfAKeyAgesByTheWallClockAfterAReboot"}},
		{"file: a night does not count after a power cut", "lock.go", []change{{
			"Local:    isOnce,",
			""}},
			suite{"file", "TestADailyJobRunsOnceADayOnAMachineThatIsOffAtNight"}},
		{"file: a detached period stays local", "handle.go", []change{{
			"k.Local = false",
			""}},
			suite{"file", "TestNoWallClockEndsADetachedPeriod"}},
		{"file: a late renewal makes a claim local again", "driver/line.go", []change{{
			"e.Claim.Local && c.Local",
			"c.Local"}},
			suite{"file", "TestPersistentClaimsOutliveARebootWhateverTheWallClockSays"}},
		{"file: a persistent header goes to disk before its body", "file/recordfile.go", []change{{
			"h.persistent || h.boot == unknownBoot",
			"h.boot == unknownBoot"}},
			suite{"file", "TestAPowerCutLeavesTheAcknowledgedOrTheRequestedState"}},
		{"file: a detach is not flushed", "file/recordfile.go", []change{{
			"sync || h.persistent ||",
			"sync ||"}},
			suite{"file", "TestAPowerCutLeavesTheAcknowledgedOrTheRequestedState"}},
		{"file: the end of a persistent claim is not flushed", "file/recordfile.go", []change{{
			"h.persistent || r.header.persistent",
			"h.persistent"}},
			suite{"file", "TestAPowerCutLeavesTheAcknowledgedOrTheRequestedState"}},
		{"file: a torn persistent record is free", "file/recordfile.go", []change{{
			"(same || r.header.persistent)",
			"same"}},
			suite{"file", "TestATornPersistentRecordIsNotFreeAfterAReboot"}},
	}
}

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
			suite{"file", "TestPersistentClaimsOutliveARebootWhateverTheWallClockSays"}},
		{"file: the wall clock says how long the machine was off", "file/reboot.go", []change{{
			"min(passed, max(wall, sameBoot))",
			"max(wall, sameBoot)"}},
			suite{"file", "TestPersistentClaimsOutliveARebootWhateverTheWallClockSays"}},
		{"file: the uptime of another machine counts", "file/reboot.go", []change{{
			"min(passed, max(wall, sameBoot))",
			"max(passed, sameBoot)"}},
			suite{"file", "TestADiskThatMovesToARunningMachineKeepsItsClaims"}},
		{"file: this boot counts twice", "file/uptime.go", []change{{
			"u.Boot != b.clock.boot",
			"true"}},
			suite{"file", "TestUptimeCountsAlthoughNobodyTouchesTheKey"}},
		{"file: a damaged uptime counts", "file/uptime.go", []change{{
			" || checksum(r.body) != r.header.sum",
			""}},
			suite{"file", "TestUptimeCountsAlthoughNobodyTouchesTheKey"}},
		{"file: a persistent header goes to disk before its body", "file/recordfile.go", []change{{
			"h.persistent || h.boot == unknownBoot",
			"h.boot == unknownBoot"}},
			suite{"file", "TestAPowerCutLeavesWhatWasToldOrWhatWasAsked"}},
		{"file: a detach is not flushed", "file/recordfile.go", []change{{
			"sync || h.persistent ||",
			"sync ||"}},
			suite{"file", "TestAPowerCutLeavesWhatWasToldOrWhatWasAsked"}},
		{"file: the end of a persistent claim is not flushed", "file/recordfile.go", []change{{
			"h.persistent || r.header.persistent",
			"h.persistent"}},
			suite{"file", "TestAPowerCutLeavesWhatWasToldOrWhatWasAsked"}},
		{"file: a torn persistent record is free", "file/recordfile.go", []change{{
			"(same || r.header.persistent)",
			"same"}},
			suite{"file", "TestATornPersistentRecordIsNotFreeAfterAReboot"}},
	}
}

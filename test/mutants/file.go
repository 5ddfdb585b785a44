package main

// fileMutants break how the requests of a file backend share a write.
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
	}
}

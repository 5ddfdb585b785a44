package main

func s3Mutants() []mutant {
	const bucket, probe = "internal/s3api/bucket.go", "internal/s3api/probe.go"
	unfit := suite{"s3", "TestAServerThatCannotKeepLocksIsRefusedBeforeTheFirstGrant"}
	return []mutant{
		{"troubles: a refusal after a failed write of S3 says that nothing was done", "internal/storehttp/answer.go", []change{{
			"if a.unsure {", "if false {"}},
			suite{"s3", "TestNoAnswerAfterAFailedWriteSaysThatNothingWasDone"}},
		{"troubles: a waiter obeys any Retry-After", "internal/storehttp/retryafter.go", []change{{
			"p.longest-passed)", "maxRetryAfter)"}},
			suite{"s3", "TestShortTroubles"}},
		{"troubles: a release obeys any Retry-After", "internal/storehttp/retryafter.go", []change{{
			"p.urgent &&", "false &&"}},
			suite{"s3", "TestShortTroubles"}},
		{"troubles: a client stays on a connection of HTTP/2", "internal/storehttp/connection.go", []change{{
			"req.Close = true", ""}},
			suite{"internal/storehttp", "TestTheClientFailsOverFromAFailingServer"}},
		{"throttle: a write with an old ETag is sent again", bucket, []change{{
			"o.ETag == old {", "true {"}},
			suite{"s3", "TestAThrottledWriteIsNotRepeatedAfterARivals"}},
		{"throttle: the probe tells of no limit", probe, []change{{
			"p.throttled.Store(true)", ""}},
			suite{"s3", "TestANewClientLearnsOfOneWriteASecondBeforeItJoins"}},
		{"throttle: a client learns nothing from its writes", bucket, []change{{
			"throttle.Note(ctx, old, o.ETag);", "_ = throttle.Note;"}},
			suite{"s3", "TestWaitersLearnOfOneWriteASecondFromTheirOwnWrites"}},
		{"throttle: waiters write as on any key", "record/internal/pace/rest.go", []change{{
			"p.savesWrites(now, k)", "false"}},
			suite{"s3", "TestWaitersLeaveAHolderItsWritesAtOneASecond"}},
		{"throttle: a renewal pauses as long as a waiter", "internal/storehttp/patience.go", []change{{
			"renews: true", "renews: false"}},
			suite{"s3", "TestARenewalTakesTheNextWriteOfASecondAtOnce"}},
		{"outage: each refusal counts for a limit", "internal/throttle/throttle.go", []change{{
			"else if c.raced", "else"}},
			suite{"s3", "TestWaitersKeepTheirPlacesInAShortOutage"}},
		{"outage: a crowd takes a limit for an outage", "internal/throttle/throttle.go", []change{{
			"c.loaded && read != old", "false"}},
			suite{"internal/throttle", "TestAnOutageCountsOnceButRejectionsAmongRivalWritesAddUp"}},
		{"outage: a suspicion costs a place", "record/internal/pace/throttle.go", []change{{
			"r.Stored && !now.Before(t.until)", "false"}},
			suite{"record/internal/pace", "TestWaitersYieldToHoldersOnAThrottledKey"}},
		{"outage: a waiter pauses for a third of its TTL", "internal/storehttp/patience.go", []change{{
			"c.TTL / 6, urgent", "c.TTL / 3, urgent"}},
			suite{"s3", "TestWaitersKeepTheirPlacesInAShortOutage"}},
		{"throttle: the first waiter waits for a quiet key", "record/internal/pace/throttle.go", []change{{
			"!r.Stored && r.Place > 1", "!r.Stored"}},
			suite{"record/internal/pace", "TestWaitersYieldToHoldersOnAThrottledKey"}},
		{"throttle: the queue has any length", "record/internal/pace/throttle.go", []change{{
			"r.Place > k.throttledPlaces(r.TTL)", "false"}},
			suite{"record/internal/pace", "TestWaitersYieldToHoldersOnAThrottledKey"}},
		{"throttle: a waiter that has missed a free place asks at the usual time", "record/internal/pace/throttle.go", []change{{
			"a.ClaimWait = wait", "a.ClaimWait = 0"}},
			suite{"record/internal/pace", "TestWaitersYieldToHoldersOnAThrottledKey"}},
		{"throttle: a late holder waits for a proof", "record/internal/pace/throttle.go", []change{{
			"now.Sub(t.last) < countFor", "false"}},
			suite{"record/internal/pace", "TestWaitersYieldToHoldersOnAThrottledKey"}},
		{"throttle: quick writes don't end it", "record/internal/pace/throttle.go", []change{{
			"writes < otherRecord", "false"}},
			suite{"record/internal/pace", "TestAKeyCountsAsThrottledOnlyAfterRepeatedRecentRejections"}},
		{"throttle: a store counts as throttled for ever", "record/advice.go", []change{{
			"time.Since(*last) < pace.StoreThrottledFor", "true"}},
			suite{"s3", "TestAnOutageDuringTheProbeThrottlesNoClientForLong"}},
		{"throttle: an outage at the first write counts", probe, []change{{
			"if p.wrote &&", "if"}},
			suite{"s3", "TestAnOutageDuringTheProbeThrottlesNoClientForLong"}},
		{"throttle: a slow client reads between two writes", "internal/storehttp/client.go", []change{{
			"spareTrips*trip", "0*trip"}},
			suite{"s3", "TestASlowAndBusyServerGetsNoReadBetweenTwoWrites"}},
		{"a new object of S3 is written without a condition", bucket, []change{{
			`header.Set("If-None-Match", "*")`, ""}},
			suite{"s3", "TestLocksWorkWithHarmlessHabitsOfServers"}},
		{"200 with an error of S3 in its body is a grant", bucket, []change{{
			`code == "" && etag(a) != ""`, `etag(a) != ""`}},
			suite{"s3", "TestErrorResponsesAreClassifiedAndExplained"}},
		{"each 404 of S3 is a free key", bucket, []change{{
			` && ParseFailure(a.Body).Code == "NoSuchKey":`, ":"}},
			suite{"s3", "TestErrorResponsesAreClassifiedAndExplained"}},
		{"the probe of S3 leaves If-Match out", probe, []change{{
			"return (*Probe).writeOverOld, ", "return (*Probe).readAgain, "}},
			unfit},
		{"the probe of S3 does not read its write back", probe, []change{{
			"return (*Probe).readAgain, ", "return nil, "}},
			unfit},
		{"the probe of S3 takes any error for a refusal", probe, []change{{
			"driver.ErrUnsupported, header)\n	}\n	return err", "driver.ErrUnsupported, header)\n	}\n	_ = err\n	return nil"}},
			suite{"s3", "TestAnInconclusiveProbeGrantsNothingAndIsRetried"}},
		{"the probe of S3 overwrites the object of another program", probe, []change{{
			`if o.ETag != "" && !bytes.HasPrefix(`, `if false && !bytes.HasPrefix(`}},
			suite{"s3", "TestTheProbeOverwritesNoObjectOfAnotherProgram"}},
		{"a slash makes another prefix of S3", "internal/s3api/names.go", []change{{
			`case "", ".":`, `case ".":`}},
			suite{"s3", "TestSpellingsOfAPrefixAreOneLockAndOtherPrefixesAreNot"}},
	}
}

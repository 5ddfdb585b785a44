package main

func natsMutants() []mutant {
	everyFault := suite{"nats", "TestEveryFaultAtEveryRequest"}
	return []mutant{
		{"a deposed leader of NATS decides", "nats/confirm.go", []change{{
			"Config.Replicas < 2 {",
			"Config.Replicas < 9 {"}},
			everyFault},
		{"a leader of NATS without a majority decides", "nats/confirm.go", []change{{
			"	case err != nil:\n		return false, unwritten(key, err)\n",
			""}},
			suite{"nats", "TestSettingsOfACluster"}},
		{"a write that NATS has stamped too late counts", "nats/nats.go", []change{{
			"if late(stored.Header, stored.Time) {",
			"if stored == nil {"}},
			suite{"nats", "TestAClockSetForwardMakesNoSecondHolder"}},
		{"NATS hangs up before TLS, and is not asked again", "nats/open.go", []change{{
			"|| errors.Is(err, io.EOF)",
			"|| false && errors.Is(err, io.EOF)"}},
			suite{"nats", "TestSettingsOfTLS"}},
		{"one timeout of the connection to NATS ends a try", "internal/opening/lazy.go", []change{{
			"if workers.TimedOutEarly(ctx, err) {",
			"if workers.TimedOutEarly(ctx, err) && false {"}},
			suite{"internal/opening", "TestALazyBackendConnectsOnceMoreAfterATimeout"}},
	}
}

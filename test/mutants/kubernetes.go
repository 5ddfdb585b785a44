package main

func kubernetesMutants() []mutant {
	const lease, sweep = "kubernetes/lease.go", "kubernetes/sweep.go"
	test := func(name string) suite { return suite{"kubernetes", name} }
	return []mutant{
		{"troubles: a Lease that is being deleted grants", "kubernetes/deleting.go", []change{{
			"e.Token > v.Deletion.Last", "false"}},
			test("TestALeaseThatIsBeingDeletedGrantsNothing")},
		{"troubles: a Lease that is being deleted ends its holder", "kubernetes/deleting.go", []change{{
			"e.Token > v.Deletion.Last", "e.Held"}},
			test("TestALeaseThatIsBeingDeletedGrantsNothing")},
		{"troubles: a server that starts forbids watches for long", "kubernetes/watch.go", []change{{
			" && !w.mayBeAllowed.Swap(false)", ""}},
			test("TestAnElectionOutlastsAServerThatHasNotReadItsRoles")},
		{"a patch of a Lease has no condition", lease, []change{{
			`metadata["resourceVersion"] = v.Resource`,
			``}},
			test("TestADeletedLeaseIsAForcedRelease")},
		{"two renewals in one second look the same to client-go", lease, []change{{
			"now.Unix() <= v.Renewed:",
			"now.Unix() < v.Renewed:"}},
			test("TestClientGoWaitsForTheLastRenewal")},
		{"the duration of a Lease is rounded down", lease, []change{{
			"/time.Second)+1, math.MaxInt32)",
			"/time.Second), math.MaxInt32)"}},
			test("TestClientGoWaitsForTheLastRenewal")},
		{"a late release of client-go ends our holder", lease, []change{{
			`case holder == "" && l.Metadata`,
			`case false && l.Metadata`}},
			test("TestALateReleaseOfClientGoEndsNoLock")},
		{"the first manager of a Lease says when it was renewed", lease, []change{{
			"m.Time.After(f.Date)",
			"f.Date.IsZero()"}},
			test("TestTheLatestManagerSaysWhenClientGoHasRenewed")},
		{"the last manager in the list says when a Lease was renewed", lease, []change{{
			" && m.Time.After(f.Date)",
			""}},
			test("TestTheLatestManagerSaysWhenClientGoHasRenewed")},
		{"a waiter overwrites the spec of client-go", lease, []change{{
			"if c.Foreign {",
			"if false {"}},
			test("TestPawlWaitsForClientGoWhileOneKindOfClockIsRight")},
		{"a key shares the hashed name of another", "kubernetes/name.go", []change{{
			" && !looksHashed(key)",
			""}},
			test("TestTheNamesOfLeases")},
		{"the 404 of a proxy is a free key", "kubernetes/errors.go", []change{{
			" && statusOf(a).Details.Kind == kind",
			` && kind == "leases"`}},
			test("TestUnexpectedResponsesAreClassifiedAndExplained")},
		{"a user who may not patch creates a Lease", "kubernetes/api.go", []change{{
			"if c.patchChecked.Load() {",
			"if true {"}},
			suite{"kubernetes/kubeconfig", "TestAMissingRightNamesItsVerb"}},
		{"a Lease that a webhook has changed is a grant", "kubernetes/store.go", []change{{
			"if !l.shows(c) {",
			"if false {"}},
			test("TestUnexpectedResponsesAreClassifiedAndExplained")},
		{"a Lease of a coordinated election is a lock", "kubernetes/store.go", []change{{
			"if l.coordinated() {",
			"if false {"}},
			test("TestUnexpectedResponsesAreClassifiedAndExplained")},
		{"a sweep deletes any version of a Lease", sweep, []change{{
			`, "resourceVersion": l.Metadata.ResourceVersion`,
			""}},
			test("TestALateSweepRemovesNoLock")},
		{"a sweep believes the server's clock alone", sweep, []change{{
			`if l.Spec.HolderIdentity != "" && time`,
			`if false && time`}},
			test("TestAWrongServerClockRemovesNoLock")},
		{"the Leases of other programs count as made by pawl", lease, []change{{
			`{lockLabel: "true", `,
			`{lockLabel: "true", madeLabel: "true", `}},
			test("TestOnlyUnusedLeasesOfPawlAreRemoved")},
	}
}

package main

// reconnectMutants break how a client connects again after an outage or a CA rotation.
func reconnectMutants() []mutant {
	const caFile = "internal/opening/cafile.go"
	lastGood := suite{"internal/opening", "TestCAFileKeepsTheLastGoodAuthorities"}
	return []mutant{
		{"reconnect: the CA path ignores symlinks", caFile, []change{{`runtime.GOOS == "windows"`, `runtime.GOOS != ""`}},
			suite{"internal/opening", "TestARelativeCAFileIsTheOneThatTheSystemOpens"}},
		{"reconnect: half a CA bundle is loaded", caFile, []change{{" || endsInsideBlock(text)", ""}}, lastGood},
		{"reconnect: the system's authorities replace an empty CA file", caFile, []change{{"f.roots != nil", "true"}}, lastGood},
		{"reconnect: gRPC's backoff grows", "etcd/redial.go", []change{{"params.Backoff.MaxDelay = redialInterval", ""}},
			suite{"etcd", "TestAClientConnectsSoonAfterAnOutage"}},
		{"reconnect: each request logs in after a restart", "etcd/login.go", []change{{"l.rejected.Store(true)", ""}},
			suite{"etcd", "TestConcurrentRequestsShareALogin"}},
		{"reconnect: a distant etcd gets only a second", "etcd/redial.go", []change{{", MinConnectTimeout: 20 * time.Second", ""}},
			suite{"etcd", "TestAClientConnectsOverASlowNetwork"}},
	}
}

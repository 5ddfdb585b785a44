package main

// doctorMutants let the doctor pass what it has not seen.
func doctorMutants() []mutant {
	const (
		stores    = "cmd/pawl/internal/stores/"
		sentinels = "TestUnseenReplicasAndStaleSentinels"
		standbys  = "TestUnseenPostgresStandby"
	)
	in := func(file, name, from, to, test string) mutant {
		return mutant{"unseen: " + name, stores + file, []change{{from, to}}, suite{"cmd/pawl/internal/doctor", test}}
	}
	return []mutant{
		in("redis/sentinels.go", "a stale sentinel", "len(runIDs) > 1", "len(runIDs) > 2", sentinels),
		in("redis/sentinels.go", "a silent, unlisted sentinel", "unheard && e.peerOfAll(s.runID)", "false", sentinels),
		in("redis/sentinels.go", "an unsupported command", "return err // CKQUORUM", "// CKQUORUM", "TestUnseenSentinelCommands"),
		in("redis/sentinels.go", "no list of replicas", "{ return s.err == nil }", "{ return true }", "TestUnseenSentinelCommands"),
		in("redis/sentinels.go", "priority 0", `return p == "0"`, "return false", sentinels),
		in("redis/guarantees.go", "a replica that refuses the doctor", "p.replica == nil && cell.Answer == doctor.Yes", "false", sentinels),
		in("redis/guarantees.go", "a replica that is down", "if e.missesServer() {", "if false {", "TestUnseenReplicaThatIsDown"),
		in("redis/quorum.go", "a Redlock node that is down", "len(up) < len(e.URL.Nodes)", "false", "TestUnseenRedlockNode"),
		in("database/standbys.go", "too few synchronous standbys", "matches >= l.needed", "matches >= 1", standbys),
		in("database/standbys.go", "an idle slot", `if idleSlot != "" {`, "if false {", standbys),
		in("database/standbys.go", "a standby that is cut off", "standby && !replicates", "standby && !replicates && false", standbys),
		in("database/exam.go", "a semi-synchronous replica", "case logs && waits:", "case false:", "TestMariaDB"),
		in("file/exam.go", "tmpfs", "if doctor.InMemory(dir) {", "if false {", "TestTmpfsIsNotDurable"),
		in("etcd/exam.go", "an unlisted etcd member", "!slices.Contains(seen, m.ID)", "false", "TestEtcd"),
		{"unseen: two ZooKeeper servers", stores + "zookeeper/exam.go", []change{{"else if voters < 3", "else if voters < 2"}}, suite{stores + "zookeeper", "TestQuorumNeedsThreeVoters"}},
	}
}

package main

// doctorMutants let the doctor pass what it has not seen.
func doctorMutants() []mutant {
	const (
		stores    = "cmd/pawl/internal/stores/"
		sentinels = "TestUnseenReplicasAndStaleSentinels"
		standbys  = "TestUnseenPostgresStandby"
		cluster   = "TestUnseenClusterNode"
		slots     = "TestAClusterIsJudgedByTheMastersThatHaveSlots"
		nats      = "TestUnseenNATSHost"
		lifecycle = "TestUnseenS3LifecycleRules"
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
		in("redis/nodes.go", "a dead Cluster replica", `strings.Contains(nodes, "slave,fail")`, "false", cluster),
		in("redis/nodes.go", "a replaced Cluster master", `strings.Contains(nodes, "master,fail")`, "false", cluster),
		in("redis/nodes.go", "slots: a dead owner beside an empty master", "mayLackOwner || s.among(owners)", "mayLackOwner || s.among(owners) && false", slots),
		in("redis/exam.go", "slots: no CLUSTER INFO", "int64(len(s.slotOwners(ctx)))", "0", slots),
		in("redis/nodes.go", "slots: an empty master has no vote", "return found", "return masters", slots),
		in("redis/servers.go", "a Cluster master without INFO", "case hiding != nil:", "case hiding != nil && false:", "TestCluster"),
		in("redis/exam.go", "Pub/Sub on a later Cluster master", "range masters {\n\t\te.wakeups", "range masters[:1] {\n\t\te.wakeups", "TestCluster"),
		in("nats/hosts.go", "a NATS host that is down", "if c == nil {", "if c == nil && false {", nats),
		in("nats/hosts.go", "a NATS host without messages", "case doctor.Unsure:", `case "":`, nats),
		in("nats/hosts.go", "one NATS server counts as two", `id != "" && id ==`, "false && id ==", nats),
		in("nats/exam.go", "a NATS bucket that does not exist", "case bucket == nil:", "case false:", "TestNATSClusters"),
		in("s3/settings.go", "S3 lifecycle rules", "err != nil && !unsupported", "false && !unsupported", lifecycle),
		in("s3/settings.go", "S3 without lifecycle rules counts as unknown", `answer.Code == "NotImplemented"`, "false", lifecycle),
		in("s3/settings.go", "S3 versioning counts for exclusion", " && check == s3Lifecycle", "", lifecycle),
		in("kubernetes/exam.go", "the etcd of Kubernetes", `doctor.Unsure, Why: "Kubernetes does not report how many members`, `doctor.Yes, Why: "`, "TestUnseenKubernetesQuorum"),
		in("database/standbys.go", "too few synchronous standbys", "matches >= l.needed", "matches >= 1", standbys),
		in("database/standbys.go", "an idle slot", `if idleSlot != "" {`, "if false {", standbys),
		in("database/standbys.go", "a standby that is cut off", "standby && !replicates", "standby && !replicates && false", standbys),
		in("database/exam.go", "a semi-synchronous replica", "case logs && waits:", "case false:", "TestMariaDB"),
		in("file/exam.go", "tmpfs", "if doctor.InMemory(dir) {", "if false {", "TestTmpfsIsNotDurable"),
		in("etcd/exam.go", "an unlisted etcd member", "!slices.Contains(seen, m.ID)", "false", "TestEtcd"),
		{"unseen: two ZooKeeper servers", stores + "zookeeper/exam.go", []change{{"else if voters < 3", "else if voters < 2"}}, suite{stores + "zookeeper", "TestQuorumNeedsThreeVoters"}},
	}
}

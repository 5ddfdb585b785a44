package main

// waitingMutants change whether a caller keeps waiting, when it retries, and which wait warns.
func waitingMutants() []mutant {
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"waiting: " + name, file, []change{{from, to}}, s}
	}
	const (
		cli       = "cmd/pawl/internal/waiting/waiting.go"
		discovery = "cmd/pawl/internal/stores/redis/discovery.go"
		python    = "clients/python/src/pawlock/_nested_read.py"
		node      = "clients/node/src/nested-read.ts"
	)
	var (
		etcd         = suite{"etcd", "TestATryWaitsOnlyForSharesThatLeaveRoom"}
		zooKeeper    = suite{"zookeeper", "TestATryIsRejectedBehindAQueueThatIsBothOldAndLong"}
		failover     = suite{"cmd/pawl/internal/waiting", "TestAFirstLockWaitsForAFailoverForOneTTL"}
		responds     = suite{"cmd/pawl/internal/stores/redis", "TestOnlyARespondingSentinelOrClusterNodeSuggestsAFailover"}
		pythonNested = suite{"test/clients", "TestOnePythonModule/test_nested_read"}
		nodeNested   = suite{"test/clients", "TestTheNodePackage/shares.test.mjs"}
	)
	return []mutant{
		in("etcd: tries pile up", "etcd/try.go", "waiters > shortQueue", "false", etcd),
		in("etcd: a short queue rejects a try", "etcd/try.go", "waiters > shortQueue && ", "", etcd),
		in("etcd: a fast store rejects a try", "etcd/try.go", "a.stallTime/20", "0", etcd),
		in("etcd: a queued try gives up its place", "etcd/try.go", "own == nil && a.overloaded", "a.overloaded", etcd),
		in("ZooKeeper: tries pile up", "zookeeper/try.go", "a.overloaded(l, i, first)", "false", zooKeeper),
		in("ZooKeeper: a burst or a writer rejects a try", "zookeeper/try.go", "old && long", "old || long", zooKeeper),
		in("ZooKeeper: unread waiters don't count", "zookeeper/try.go", " + l.skipped", "", zooKeeper),
		in("CLI: a signal with the grant is lost", cli, "if received != nil {", "if false {", suite{"cmd/pawl/internal/waiting", "TestAStopSignalThatArrivesWithTheGrantIsNotLost"}),
		in("CLI: a failover ends the first wait", cli, " && !mayFailOver.Load()", "", failover),
		in("CLI: a wrong address counts as a failover", cli, "r.MayFailOver(ctx, s.target)", "r.MayFailOver(ctx, s.target) || true", failover),
		in("CLI: a sentinel with a password counts as down", discovery, " || answered(err)", "", responds),
		in("Redis: expired claims are removed slowly", "redis/wait.go", "h.Left == 0", "false", suite{"redis", "TestWaitersThatExpectNoNotificationPollSooner"}),
		in("Redis: a full server seems to deny wake-ups", "redis/check.go", ` && failure.Code(err) != "OOM"`, "", suite{"redis/goredis", "TestCheckReportsAFullRedis8Once"}),
		in("Node: expired claims are removed slowly", "clients/node/src/redis/wakeups.ts", "pause = 1;", "pause += 0;", suite{"test/clients", "TestTheNodePackage/redis-link.test.mjs"}),
		in("Node: every nested read warns", node, "if (!watched.has(server)) ", "", nodeNested),
		in("Node: no nested read takes over", node, "stopTimer?.();\n    stepAside();", "stopTimer?.();", nodeNested),
		in("Python: every nested read warns", python, "nested_reads[:1]", "nested_reads[:]", pythonNested),
		in("Python: no nested read takes over", python, "remove(self)\n        self._watch_oldest()", "remove(self)", pythonNested),
		in("Python: a nested read warns repeatedly", python, "if not self._watching:", "if True:", pythonNested),
	}
}

package main

// ownClientMutants are mistakes that show only on a client that the user has set up.
func ownClientMutants() []mutant {
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"own client: " + name, file, []change{{from, to}}, s}
	}
	const conn = "redis/rueidis/conn.go"
	rueidis := func(test string) suite { return suite{"redis/rueidis", test} }
	prefixed := suite{"redis/goredis", "TestARetryIsNotPrefixedTwice"}
	cannotLock := suite{"etcd", "TestAClientWithoutAConnectionCannotLock"}
	return []mutant{
		in("a retry reuses its arguments", "redis/goredis/goredis.go", "\t\t\tcmd = call.command(ctx)", "\t\t\tcmd = goredis.NewCmd(ctx, cmd.Args()...)", prefixed),
		in("a durable retry reuses its arguments", "redis/goredis/conn.go", "connOf(c.node.single), call.command(ctx)", "connOf(c.node.single), goredis.NewCmd(ctx, cmd.Args()...)", prefixed),
		in("no PING before UNSUBSCRIBE", "redis/rueidis/subscription.go", "cmd.IsUnsub()", "false", rueidis("TestARefusedPingFailsAnUnsubscribe")),
		in("no PING after a script", conn, "!c.pinged", "false", rueidis("TestAConnectionIsNotReturnedAfterAReadOnAFullDisk")),
		in("the PING after WAIT is ignored", conn, " || !reusable(answers[1]), answers[1].Error() == nil", ", true", rueidis("TestAConnectionIsNotReturnedAfterAWaitOnAFullDisk")),
		in("a denied PING after WAIT counts", conn, "answers[1].Error() == nil", "true", rueidis("TestAUserWithoutPingSurvivesABusyServer")),
		in("a denied PING hides BUSY", "redis/rueidis/unsubscribe.go", `do(own.B().Eval().Script("return 1").Numkeys(0).Build())`, "rueidis.RedisResult{}", rueidis("TestAUserWithoutPingSurvivesABusyServer")),
		in("a denied PING ends a subscription", "redis/rueidis/unsubscribe.go", `errorCode(answer) != "NOPERM"`, "true", rueidis("TestAUserWithoutPingKeepsItsSubscription")),
		in("a late connection gets no PING", "redis/rueidis/deadline.go", "returnIfReusable(l.own, l.giveBack)", "l.giveBack()", rueidis("TestALateConnectionIsNotReturnedToAFullDisk")),
		in("an ignored quarantine is only a note", "redis/check_settings.go", `f.number("cluster_enabled") != 1`, "false",
			suite{"redis/goredis", "TestCheckWarnsThatAClusterClientOnSentinelIgnoresTheQuarantine"}),
		in("etcd reports a holder without its TTL", "etcd/inspect.go", "err != nil && e.lease != clientv3.NoLease", "err != nil && false", cannotLock),
		in("etcd uses a missing connection for leases", "etcd/connection.go", "b.requireConnection() != nil", "false", cannotLock),
		in("etcd rejects the read of a free key", "etcd/reach.go", "b.client.Ctx() == nil", "b.requireConnection() != nil", suite{"etcd", "TestAClientWithoutAConnectionCanReadAFreeKey"}),
	}
}

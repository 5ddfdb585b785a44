package main

// redisSettingMutants are mistakes after which a Redis setting is silently not in force, or is
// promised to do more than it does.
func redisSettingMutants() []mutant {
	in := func(name, file, from, to string, s suite) mutant {
		return mutant{"Redis settings: " + name, file, []change{{from, to}}, s}
	}
	const guarantees = "cmd/pawl/internal/stores/redis/guarantees.go"
	goredis := func(test string) suite { return suite{"redis/goredis", test} }
	optIn := goredis("TestOnlyOnClusterEnforcesAQuarantineOnACluster")
	doctor := suite{"cmd/pawl/internal/doctor", "TestAQuarantineOnACluster"}
	return []mutant{
		in("Durability points into the options", "redis/redis.go", "new(o.Durability)", "&o.Durability", goredis("TestABackendKeepsItsDurabilityIfTheOptionsAreReused")),
		in("renamed keys go unnoticed", "redis/clock.go", "keys, returnName)", "keys)", goredis("TestAHookThatRenamesKeysGetsAWarning")),
		in("an ignored quarantine is silent", "redis/redis.go", "b.warnIfQuarantineIgnored()", "", goredis("TestAQuarantineThatIsNotEnforcedGetsAWarning")),
		in("a Cluster URL ignores its quarantine", "redis/internal/redisurl/open.go", "u.Kind().Name == Cluster", "false", suite{"test/chaos", "TestAQuarantineKeepsOneHolderOnACluster"}),
		in("a hash tag alone enforces a quarantine", "redis/quarantine.go", "&& b.quarantine.OnCluster", "&& b.names.oneSlot()", optIn),
		in("Check misses a bypassed marker", "redis/check.go", "return theirs.marker, nil", "return theirs.info, nil", optIn),
		in("a cluster may wait to be reseeded", "redis/quarantine.go", "v.Reseeded && v.OnCluster", "false", suite{"redis", "TestAClusterCannotWaitToBeReseeded"}),
		in("the doctor allows for one node timeout", guarantees, "timeout * 3 / 2", "timeout", doctor),
		in("the doctor trusts a single shard", guarantees, "e.shards == 1", "false", doctor),
	}
}

package main

func redisLostKeyMutants() []mutant {
	in := func(name, file, old, new, test string) mutant {
		return mutant{"Redis loses a key: " + name, phase + file, []change{{old, new}}, suite{"redis/goredis", test}}
	}
	return []mutant{
		in("a waiter does not join the queue again", "wait.lua", "if not index then", "if not waiting then", "TestWaitersSurviveTheLossOfAnyKeys"),
		in("a waiter counts as an expired share", "expire.lua", "if not requeued then", "if true then", "TestAShareWithoutItsRecordFreesNoUnits"),
	}
}

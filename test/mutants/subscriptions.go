package main

// subscriptionMutants leave a Redis client listening to a server that will tell it nothing.
func subscriptionMutants() []mutant {
	in := func(name, file, old, new string, s suite) mutant {
		return mutant{"subscription: " + name, file, []change{{old, new}}, s}
	}
	const overtaken = "redis/overtaken.go"
	rule := suite{"redis", "TestOnlyAWaiterThatIsOvertakenInSilenceSubscribesAgain"}
	return []mutant{
		in("an overtaken waiter keeps its connection", "redis/wait.go", "b.wakeup.notePosition(c.ID, h)", "", rule),
		in("a long hold reconnects", overtaken, "p.lastToken > earlier", "p.lastToken >= earlier", rule),
		in("a moving queue reconnects", overtaken, "p.place < earlier.place", "false", rule),
		in("a working connection is replaced", overtaken, "p.messages != earlier.messages", "false", rule),
		in("each missed turn reconnects", overtaken, ">= resubscribePause", ">= 0", rule),
		in("Node stays on a cut-off cluster node", "clients/node/src/redis/wakeups.ts", "> MAX_NODE_SILENCE", "> 1000 * MAX_NODE_SILENCE",
			suite{"test/clients", "TestAClusterSubscriptionLeavesANodeThatIsCutOff"}),
	}
}

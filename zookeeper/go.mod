module github.com/pawlock/pawl/zookeeper

go 1.26.0

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawlock/pawl v0.0.0-20261231133742-f46c07448dfa
)

replace github.com/pawlock/pawl => ..

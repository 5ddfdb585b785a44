module github.com/pawlock/pawl/zookeeper

go 1.26.0

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawlock/pawl v0.0.0-20261225235835-42fb6f6f4abc
)

replace github.com/pawlock/pawl => ..

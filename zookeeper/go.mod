module github.com/pawlock/pawl/zookeeper

go 1.26.0

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawlock/pawl v0.0.0-20270108182523-d7505ba26b1f
)

replace github.com/pawlock/pawl => ..

module github.com/pawlock/pawl/zookeeper

go 1.26.0

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/pawlock/pawl v0.0.0-20270109223652-c306ad3b0dbf
)

replace github.com/pawlock/pawl => ..

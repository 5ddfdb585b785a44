module github.com/pawlock/pawl/redis/rueidis

go 1.26.0

require (
	github.com/pawlock/pawl v0.0.0-20270109223652-c306ad3b0dbf
	github.com/redis/rueidis v1.0.80
)

require golang.org/x/sys v0.51.0 // indirect

replace github.com/pawlock/pawl => ../..

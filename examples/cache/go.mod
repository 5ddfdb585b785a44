module github.com/pawlock/pawl/examples/cache

go 1.26.0

require (
	github.com/pawlock/pawl v0.0.0-20270109223652-c306ad3b0dbf
	golang.org/x/sync v0.25.0
)

replace github.com/pawlock/pawl => ../..

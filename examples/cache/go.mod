module github.com/pawlock/pawl/examples/cache

go 1.26.0

require (
	github.com/pawlock/pawl v0.0.0-20270108180621-3706fd96e597
	golang.org/x/sync v0.25.0
)

replace github.com/pawlock/pawl => ../..

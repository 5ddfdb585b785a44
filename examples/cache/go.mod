module github.com/pawlock/pawl/examples/cache

go 1.26.0

require (
	github.com/pawlock/pawl v0.0.0-20270108182523-d7505ba26b1f
	golang.org/x/sync v0.25.0
)

replace github.com/pawlock/pawl => ../..

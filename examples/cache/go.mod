module github.com/pawlock/pawl/examples/cache

go 1.26.0

require (
	github.com/pawlock/pawl v0.0.0-20270109173826-b4afb6824516
	golang.org/x/sync v0.25.0
)

replace github.com/pawlock/pawl => ../..

module github.com/pawlock/pawl/redis/rueidis

go 1.26.0

require (
	github.com/pawlock/pawl v0.0.0-20270109212823-0cb0fa70ddd9
	github.com/redis/rueidis v1.0.80
)

require golang.org/x/sys v0.51.0 // indirect

replace github.com/pawlock/pawl => ../..

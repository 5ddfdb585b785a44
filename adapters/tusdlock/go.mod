module github.com/pawlock/pawl/adapters/tusdlock

go 1.26.0

require (
	github.com/pawlock/pawl v0.0.0-20270109223652-c306ad3b0dbf
	github.com/tus/tusd/v2 v2.9.1
)

require golang.org/x/exp v0.0.0-20250106191152-7588d65b2ba8 // indirect

replace github.com/pawlock/pawl => ../..

package drivertest

import "github.com/pawlock/pawl/driver/history"

// These are aliases for the types of package history, which checks what clients observed. They keep
// the types' old names working in tests. Programs other than tests should import that package
// directly.
type (
	History   = history.History
	Hold      = history.Hold
	Write     = history.Write
	Violation = history.Violation
)

// The properties that a history is checked for.
const (
	DistinctTokens = history.DistinctTokens
	TokenOrder     = history.TokenOrder
	NoOverlap      = history.NoOverlap
	FencedWrites   = history.FencedWrites
)

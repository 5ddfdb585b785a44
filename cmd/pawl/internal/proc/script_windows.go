package proc

import "time"

// A Script is only for --for-pid, which [Gone] rejects on Windows.
type Script struct{}

// FindScript returns a script without steps.
func FindScript(int) Script { return Script{} }

// AwaitSteps returns immediately.
func (Script) AwaitSteps(time.Duration) {}

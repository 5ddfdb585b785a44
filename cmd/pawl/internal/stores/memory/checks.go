package memory

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// The IDs of the checks.
const (
	memoryReach = "MEMORY-REACH"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: memoryReach, What: "in-memory locks are visible to only one process", Text: `
mem:// is for experiments. Each pawl process has its own locks, so two commands never exclude each other.

Omit --url to share locks among all processes on this machine.`},
	}
}

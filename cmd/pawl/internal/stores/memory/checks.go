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
		{ID: memoryReach, What: "locks in memory are seen by one process", Text: `
mem:// is for trials. Another pawl has locks of its own, so that two commands never exclude each other.

Leave --url away for locks among all processes of this machine.`},
	}
}

// Package memory has the CLI's support for in-memory locks: how to open them, and the checks of pawl
// doctor.
package memory

import (
	"context"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/memory"
)

// Store returns the in-memory store's entry for the CLI's list of stores.
func Store() doctor.Store {
	return doctor.Store{Opener: memory.Opener(), Checks: checks(), Run: examine}
}

type exam struct{ *doctor.Exam }

func examine(_ context.Context, of *doctor.Exam) error {
	e := &exam{of}
	e.memory()
	return nil
}

// Package memory is what the program knows of locks in memory.
package memory

import (
	"context"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/memory"
)

// Store returns the entry for the list of stores.
func Store() doctor.Store {
	return doctor.Store{Opener: memory.Opener(), Checks: checks(), Run: examine}
}

type exam struct{ *doctor.Exam }

func examine(_ context.Context, of *doctor.Exam) error {
	e := &exam{of}
	e.memory()
	return nil
}

// Package sample has tests for the runner to run.
package sample

import (
	"os"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestQuick(t *testing.T) {
	if t.Log("ran quick"); os.Getenv("SAMPLE") == "panics" {
		panic("as asked")
	}
}

func TestWithATool(t *testing.T) {
	if os.Getenv("SAMPLE") == "lacks" {
		testserver.Require(t, "tool", "no-such-tool")
	}
}

func TestPartly(t *testing.T) {
	t.Run("slow", func(t *testing.T) {
		if testing.Short() {
			t.Skip()
		}
		t.Log("ran slow")
	})
}

func TestParts(t *testing.T) {
	t.Run("alone (a|b)", func(t *testing.T) {
		testserver.Needs(t, testserver.Machine)
		t.Log("ran alone")
	})
	t.Run("watched", func(t *testing.T) {
		testserver.Needs(t, testserver.RaceDetector)
		t.Log("ran watched")
		if os.Getenv("SAMPLE") == "fails" {
			t.Error("as asked")
		}
	})
	if os.Getenv("SAMPLE") == "renames" {
		t.Run(t.TempDir(), func(t *testing.T) { testserver.Needs(t, testserver.Machine) })
	}
}

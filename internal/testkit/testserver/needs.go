package testserver

import (
	"encoding/json"
	"errors"
	"os"
	"path"
	"slices"
	"sync"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/race"
)

// A Need is a requirement that a test has on how it is run.
type Need string

const (
	// Processor is for a test that keeps a CPU busy, such as a contention test. Across all packages, at
	// most one such test per CPU runs at a time.
	Processor Need = "a processor"

	// Machine is for a test that starves concurrent tests, or is starved by them. make test-all runs it
	// alone, at the end.
	Machine Need = "the machine to itself"

	// NoRaceDetector is for a test that is too large for the race detector. make test-all runs it
	// without the detector, and after the other tests, because it would delay them. It implies
	// Processor.
	NoRaceDetector Need = "no race detector"

	// RaceDetector is for a concurrency test in a package that make test-all otherwise runs without the
	// race detector.
	RaceDetector Need = "the race detector"
)

// LaterEnv is the environment variable that names the file to which Needs appends each [Later], as
// JSON. It does not begin with PAWL_, because the CLI under test would warn about an unknown variable.
const LaterEnv = "TESTS_LATER"

// A Later is a test that was skipped because this run does not meet its needs, and that must be run
// later.
type Later struct {
	Test  string
	Needs []Need
}

// Needs says what the test needs. Call it once, after t.Parallel and outside synctest.Test.
//
// Under make test-all, a test that is in the wrong run leaves it here, and runs later as it
// asks. make test leaves such a test out. Under go test it always runs.
func Needs(t testing.TB, needs ...Need) {
	t.Helper()
	has := func(n Need) bool { return slices.Contains(needs, n) }
	if list := os.Getenv(LaterEnv); list != "" && (has(Machine) || has(NoRaceDetector) || has(RaceDetector) && !race.Enabled) {
		if err := appendTo(list, Later{t.Name(), needs}); err != nil {
			t.Fatal(err)
		}
		t.Skipf("runs later: it needs %q", needs)
	}
	if has(Processor) || has(Machine) || has(NoRaceDetector) {
		takeProcessor(t)
	}
}

func appendTo(list string, l Later) error {
	f, err := os.OpenFile(list, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(l), f.Close())
}

// withProcessor holds the names of the tests that have a slot of the pool computing.
var withProcessor sync.Map

// takeProcessor takes a slot until the test ends. A subtest uses the slot of its parent.
func takeProcessor(t testing.TB) {
	t.Helper()
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if _, ok := withProcessor.Load(name); ok {
			return
		}
	}
	free := computing.take(t)
	withProcessor.Store(t.Name(), true)
	t.Cleanup(func() {
		withProcessor.Delete(t.Name())
		free()
	})
}

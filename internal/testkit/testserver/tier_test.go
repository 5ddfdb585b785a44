package testserver

import (
	"runtime"
	"sync"
	"testing"
)

// A namedTest stands in for another test, and records how it ends.
type namedTest struct {
	testing.TB
	name, end string
}

func (n *namedTest) Name() string          { return n.name }
func (n *namedTest) Skip(...any)           { n.end = "skips"; runtime.Goexit() }
func (n *namedTest) Fatalf(string, ...any) { n.end = "fails"; runtime.Goexit() }

func TestOnlyAListedTestCanLeaveTheGate(t *testing.T) {
	t.Chdir("../../../test/compat")
	for _, tt := range []struct{ tier, name, want string }{
		{"gate", "TestMarksOfAFileCarryOver/part", "skips"},
		{"release", "TestMarksOfAFileCarryOver", "runs"},
		{"", "TestMarksOfAFileCarryOver", "runs"},
		{"gate", "TestMarks", "fails"},
		{"gate", "TestTheFirstPages", "fails"}, // listed for another package
	} {
		t.Setenv("TESTS_TIER", tt.tier)
		test := &namedTest{t, tt.name, "runs"}
		var wg sync.WaitGroup
		wg.Go(func() { SkipInGate(test) })
		wg.Wait()
		if test.end != tt.want {
			t.Errorf("%s in the tier %q: got that it %s, want that it %s", tt.name, tt.tier, test.end, tt.want)
		}
	}
}

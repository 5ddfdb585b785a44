package compat_test

import (
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A signature can keep its text and still break a program, for example if it gains an overload.
func TestTheSurfaceStillCompilesUsersTypeScript(t *testing.T) {
	last := lastRelease(t)
	was, is := typeErrors(t, last.source), typeErrors(t, "../..")
	for _, name := range newlyBroken(was, is) {
		t.Errorf("%q compiled on %s: %s", name, last.name, is[name])
	}
	for name, failure := range is {
		if strings.HasSuffix(name, ", upgraded") && failure != "" && was[name] != "" {
			t.Errorf("%q compiles on neither version, so it checks nothing: %s", name, failure)
		}
	}
}

// 0.13.0 narrowed the type of a client's locks to InspectableLock.
func TestANarrowedTypeScriptResultIsFound(t *testing.T) {
	testserver.SkipInGate(t)
	lastRelease(t) // skips the test if the releases are not installed
	const before, after = "a946159", "4c4a58df"
	if out, err := exec.Command("../../.ci/released", "-source", before, after).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	errorsOf := func(commit string) map[string]string {
		return typeErrors(t, filepath.Join("../../.bin/released", commit, "src"))
	}
	got := newlyBroken(errorsOf(before), errorsOf(after))
	if want := "mutex as Lock: Jest spy on own method"; !slices.Contains(got, want) || slices.Contains(got, want+", upgraded") {
		t.Errorf("got the broken programs %q, want %q, but not after its upgrade step", got, want)
	}
}

// typeErrors returns the first error, or "", of each program in testdata/programs.cjs with the
// Node package in source.
func typeErrors(t *testing.T, source string) (byName map[string]string) {
	compiler := typescript(t)
	testTools := filepath.Join(compiler, "../../../clients-users/node_modules")
	decode(t, outputOf(t, "node", "testdata/types.cjs", compiler, testTools, filepath.Join(source, "clients/node"), t.TempDir()), &byName)
	return byName
}

// newlyBroken returns the programs that have an error in is, but not in was.
func newlyBroken(was, is map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(is)), func(name string) bool { return was[name] != "" || is[name] == "" })
}

package testserver

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// Conda returns the path of a program that .ci/conda has put into the environment env. It
// skips the test where that is missing, and fails it if PAWL_REQUIRE names conda.
func Conda(t testing.TB, env, program string) string {
	t.Helper()
	return unpacked(t, "conda", env, "bin", program)
}

// Released returns the path of the program pawl of a released commit. It skips the test
// where that is missing, and fails it if PAWL_REQUIRE names released.
func Released(t testing.TB, commit string) string {
	t.Helper()
	return unpacked(t, "released", commit, "pawl")
}

// unpacked returns the path of a file that .ci/SCRIPT puts into .bin/SCRIPT.
func unpacked(t testing.TB, script string, path ...string) string {
	t.Helper()
	skipIfShort(t)
	_, here, _, _ := runtime.Caller(0)
	p := filepath.Join(filepath.Dir(here), "../../.bin", script, filepath.Join(path...))
	if _, err := os.Stat(p); err != nil {
		Miss(t, script, err.Error()+": .ci/"+script+" makes it")
	}
	return p
}

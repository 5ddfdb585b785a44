package compat_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A shared server is upgraded before its clients, and the program that a plain package starts may be too.
func TestReleasedPackagesWorkWithTheServer(t *testing.T) {
	t.Parallel()
	server := today(t)
	for language, scenario := range map[string]func(*testing.T, string) []string{"python": pythonScenario, "node": nodeScenario} {
		t.Run(language, func(t *testing.T) {
			command := scenario(t, lastRelease(t).source)
			for _, url := range []string{"mem://", server.serve(t, "--url", "mem://")} {
				if got := outputOf(t, slices.Concat(command, []string{url, server.path})...); got != "done\n" {
					t.Errorf("%s: got %q, want only the end of the scenario", url, got)
				}
			}
		})
	}
}

// pythonScenario returns the command line that plays the scenario with the package in source.
func pythonScenario(t *testing.T, source string) []string {
	return append(python(t, source), "testdata/scenario.py")
}

// python returns the command line of a Python that imports the package in source.
func python(t *testing.T, source string) []string {
	return []string{"env", "PYTHONPATH=" + filepath.Join(source, "clients/python/src"), testserver.Conda(t, "python", "python"), "-B"}
}

// nodeScenario is pythonScenario for Node.
func nodeScenario(t *testing.T, source string) []string {
	dist := t.TempDir()
	compileNode(t, source, dist)
	return []string{"node", "testdata/scenario.cjs", dist}
}

// compileNode compiles the Node package in source into dist.
func compileNode(t *testing.T, source, dist string) {
	compiler := typescript(t)
	outputOf(t, "node", filepath.Join(compiler, "bin/tsc"), "--project", filepath.Join(source, "clients/node"),
		"--typeRoots", filepath.Join(compiler, "../@types"), "--noCheck", "--declaration", "false", "--outDir", dist)
}

// outputOf runs a command line. The test ends if the command fails or hangs.
func outputOf(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + scratch}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return string(out)
}

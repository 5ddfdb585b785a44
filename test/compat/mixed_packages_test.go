package compat_test

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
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

// The errors of 0.21.0 have no codes, so the packages could not tell whether a request had an effect.
func TestPackagesRefuseAServerWithoutErrorCodes(t *testing.T) {
	t.Parallel()
	server := release(t, lastWithoutCodes)
	source, err := filepath.Abs(today(t).source)
	if err != nil {
		t.Fatal(err)
	}
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("ann:"+oldServersPassword+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	withLogins := strings.Replace(server.serve(t, "--url", "mem://", "--users", users), "//", "//ann:"+oldServersPassword+"@", 1)
	_, grant := request(t, "POST", withLogins+"/v1/acquire", `{"key":"detached","ttl_ms":3600000}`)
	var detached struct{ Handle string }
	if err := json.Unmarshal([]byte(grant), &detached); err != nil || detached.Handle == "" {
		t.Fatalf("got %s and %v, want a grant", grant, err)
	}

	dist := t.TempDir()
	compileNode(t, source, dist)
	for language, command := range map[string][]string{
		"python": append(python(t, source), "-c", pythonPrintsRefusals),
		"node":   {"node", "-e", nodePrintsRefusals, dist},
	} {
		for url, program := range map[string]string{"mem://": "the pawl binary", withLogins: "pawl serve"} {
			got := outputOf(t, slices.Concat(command, []string{url, server.path, detached.Handle})...)
			want := program + " is older than this package. Upgrade it to 0.22.0 or later\n"
			if strings.Count(got, want) != 3 || strings.Count(got, "\n") != 3 {
				t.Errorf("%s: got\n%swant three lines that end with %s", language, got, want)
			}
		}
	}
	if _, locks := request(t, "GET", withLogins+"/v1/lock?key=k", ""); !strings.Contains(locks, `"holders":[]`) {
		t.Errorf("got %s, want no holder", locks)
	}
}

const oldServersPassword = "4f9c2e71b0a85d36c7e19f42a6b3d805e1c97a24"

const pythonPrintsRefusals = `
import asyncio, sys
from pawlock import Client, PawlError
url, program, handle = sys.argv[1:]
with Client(url, program=program) as client:
    lock = client.mutex("k")
    for call in lock.acquire, lambda: asyncio.run(lock.acquire_async()), lambda: client.resume(handle):
        try:
            call()
        except PawlError as error:
            print(error)
`

const nodePrintsRefusals = `
const [root, url, program, handle] = process.argv.slice(1);
const client = new (require(root).Client)(url, { program });
const calls = [client.mutex("k").acquire(), client.once("job", 60_000).run(() => {}), client.resume(handle)];
Promise.all(calls.map((call) => call.catch((error) => console.log(error.message)))).then(() => client.close());
`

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

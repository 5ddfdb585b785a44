package clients

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// importOrders says when a test sets up its mock or its fake timers.
var importOrders = []string{"before-import", "after-import"}

func TestNodeLocksBesideHTTPMocks(t *testing.T) {
	t.Parallel()
	url := start(t, "mem://").URL
	for _, mock := range []string{"nock", "strict-nock", "msw", "strict-msw"} {
		for _, when := range importOrders {
			t.Run(mock+"/"+when, func(t *testing.T) {
				cmd := node(t, "tools/http-mocks.cjs", mock, when, url)
				if strings.HasSuffix(mock, "msw") { // Debian's Node 18 can't load it
					cmd = newest(t, cmd)
				}
				cmd.Env = append(cmd.Environ(), "NODE_PATH="+filepath.Dir(npmPackage(t, "clients-users", "nock")))
				if got := output(t, cmd); !strings.HasSuffix(got, "done\n") {
					t.Errorf("got %q, want that the script reaches its end", got)
				}
			})
		}
	}
}

func TestNodeLocksUnderFakeTimers(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	for runner, command := range map[string]func(*testing.T) *exec.Cmd{
		"jest": func(t *testing.T) *exec.Cmd {
			return node(t, npmPackage(t, "clients-users", "jest/bin/jest.js"), "--no-watchman", "--transform={}", "--cacheDirectory="+t.TempDir(), "tools/jest.test.cjs")
		},
		"vitest": func(t *testing.T) *exec.Cmd {
			return node(t, npmPackage(t, "clients-users", "vitest/vitest.mjs"), "run", "--globals", "--no-cache", "tools/vitest.test.mjs")
		},
		"node:test": func(t *testing.T) *exec.Cmd { return node(t, "tools/node.test.cjs") },
	} {
		for _, when := range importOrders {
			t.Run(runner+"/"+when, func(t *testing.T) {
				cmd := newest(t, command(t))
				cmd.Env = append(cmd.Environ(), "FAKE="+when)
				output(t, withFiles(t, 1024, cmd))
			})
		}
	}
}

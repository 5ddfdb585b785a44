package compat_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestTheSurfaceOfThePackagesStays(t *testing.T) {
	last := lastRelease(t)
	m := manualOf(t, last)
	for language, tt := range map[string]struct {
		command func(t *testing.T, source string) *exec.Cmd
		facts   []string // a sample that every release's surface must contain
	}{
		"python": {describePython, []string{
			"LockHeldError is a PawlError", "Client.mutex has ttl=30", "Client.semaphore takes slots in place 1",
			"Client.once requires ['key', 'every']", "Lease.token: int", "Lock.acquire is plain, and returns Lease",
		}},
		"node": {describeNode, []string{
			"LockHeldError is a PawlError", "Client is a value", "new Client takes ClientOptions in place 1",
			"LockOptions requires []", "Lease.token: bigint", "Lock.acquire requires 0 arguments, and returns Promise<Lease>",
		}},
	} {
		t.Run(language, func(t *testing.T) {
			was, is := surfaceOf(t, tt.command(t, last.source)), surfaceOf(t, tt.command(t, "../.."))
			checkBreaks(t, language, slices.DeleteFunc(was.missing(is), func(fact string) bool {
				name, _, _ := strings.Cut(strings.TrimPrefix(fact, "new "), " ")
				name, _, _ = strings.Cut(name, ".__") // a special method is shown with its class
				return !m.shows(name)
			}))
			for _, fact := range slices.DeleteFunc(tt.facts, func(fact string) bool { return was[fact] }) {
				t.Errorf("got a surface without %q: this test does not look where it should", fact)
			}
		})
	}
}

func describePython(t *testing.T, source string) *exec.Cmd {
	cmd := exec.Command(testserver.Conda(t, "python", "python"), "-B", "testdata/surface.py")
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(source, "clients/python/src"))
	return cmd
}

func describeNode(t *testing.T, source string) *exec.Cmd {
	return exec.Command("node", "testdata/surface.cjs", typescript(t), filepath.Join(source, "clients/node"))
}

// typescript returns the folder of the TypeScript compiler.
func typescript(t *testing.T) string {
	testserver.Require(t, "node", "node")
	dir, err := filepath.Abs("../../.bin/clients/node_modules/typescript")
	if err == nil {
		_, err = os.Stat(dir)
	}
	if err != nil {
		testserver.Miss(t, "node", err.Error()+": .ci/clients tools gets it")
	}
	return dir
}

// surfaceOf runs cmd, and returns a surface with one fact for each line of its output.
func surfaceOf(t *testing.T, cmd *exec.Cmd) surface {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s := surface{}
	for line := range strings.Lines(string(out)) {
		s.add("%s", strings.TrimSpace(line))
	}
	return s
}

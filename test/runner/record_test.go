package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// inRepository runs script in a new repository with one commit, which has the gate's scripts step and record.
func inRepository(t *testing.T, script string) string {
	t.Helper()
	testserver.Require(t, "git", "git", "bash")
	scripts, err := filepath.Abs("../../.ci")
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), "bash", "-ec", `mkdir .ci; cp "$0"/{step,record} .ci; echo /.bin >.gitignore
		git init -q; git add .; git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -qm first
		`+script, scripts)
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "STEP_TIMES=", "GOWORK=off")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

func TestAStepRunsAgainUnlessItHasPassedOnTheSameTree(t *testing.T) {
	const run = `run() { STEPS_PASSED=$(.ci/record "$1") .ci/step name sh -c "echo ran; exit $2" || true; }; `
	for _, c := range []struct{ name, script, want string }{
		{"the same tree", "run all 0; run all 0", "ran"},
		{"a failure", "run all 1; run all 1", "ran ran"},
		{"another lane", "run all 0; run release 0", "ran ran"},
		{"a changed file", "run all 0; echo >>.gitignore; run all 0", "ran ran"},
		{"a changed untracked file", "echo a >new; run all 0; echo b >new; run all 0", "ran ran"},
		{"no record", ".ci/step name echo ran; .ci/step name echo ran", "ran ran"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := inRepository(t, "unset STEPS_PASSED; "+run+c.script); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

package drivertest_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver/drivertest"
)

// mutantEnv selects the mutants on which TestMutant runs the suite: a name, or "all".
// TestSuiteKillsMutants sets it in a child process, because the expected failures would otherwise fail
// this process's tests.
const mutantEnv = "PAWL_TEST_MUTANT"

// mutantSeed seeds the random operations of the History subtest. On a virtual clock they are then the
// same in each run.
const mutantSeed = 1

func TestMutant(t *testing.T) {
	name := os.Getenv(mutantEnv)
	if name == "" {
		t.Skip("is meant to fail: runs in a process of its own, see TestSuiteKillsMutants")
	}
	for _, m := range mutants() {
		if name != "all" && name != m.name {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			for _, killer := range m.killers {
				h := harness(&m.flaws, m.amnesia)
				h.Skip = allBut(killer)
				h.Seed = mutantSeed
				t.Run(killer, func(t *testing.T) { drivertest.Run(t, h) })
			}
		})
	}
}

// allBut returns a Harness.Skip that skips every guarantee except name.
func allBut(name string) map[string]string {
	skip := make(map[string]string)
	for _, g := range drivertest.Guarantees() {
		if g != name {
			skip[g] = "is not asked"
		}
	}
	return skip
}

func TestSuiteKillsMutants(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestMutant$", "-test.v", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), mutantEnv+"=all")
	text, err := cmd.CombinedOutput()
	out := string(text)
	if err == nil {
		t.Errorf("all mutants survive")
	}
	if i := strings.Index(out, "panic: "); i >= 0 {
		t.Fatalf("the suite fell over a mutant:\n%s", out[i:min(len(out), i+3000)])
	}
	for _, m := range mutants() {
		for _, killer := range m.killers {
			if !m.killedBy(killer, out) {
				t.Errorf("%q survives %s", m.name, killer)
			}
		}
	}
}

// killedBy reports whether the subtest killer failed in the output of a run.
func (m mutant) killedBy(killer, out string) bool {
	return strings.Contains(out, "--- FAIL: TestMutant/"+strings.ReplaceAll(m.name, " ", "_")+"/"+killer+" ")
}

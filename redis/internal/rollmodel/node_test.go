package rollmodel

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var (
	nodeSeeds     = flag.Uint64("node-seeds", 60, "how many seeds to run with Node's client")
	firstNodeSeed = flag.Uint64("first-node-seed", 0, "the first of them")
)

func TestNodeGivesNoTwoHoldersOutsideTheStatedLimits(t *testing.T) {
	total := playInNode(t, setup{})
	for _, event := range []string{"grant after a fault", "lost lease", "pause: grace", "pause: absent", "pause: lost"} {
		if total[event] == 0 {
			t.Errorf("%s: never happened, want that the worlds cover it", event)
		}
	}
}

func TestNodeStartsNoFullPauseIfNothingIsLost(t *testing.T) {
	if got := playInNode(t, setup{calm: true})["grant after a fault"]; got < 10 {
		t.Errorf("got %d grants after a fault, want at least 10", got)
	}
}

// playInNode runs the worlds of s with Node's real client in each process, and sums up their counts.
func playInNode(t *testing.T, s setup) map[string]int {
	if testing.Short() {
		t.Skip("it takes too long for -short")
	}
	t.Parallel()
	node := startNode(t, compileNodePackage(t))

	total := map[string]int{}
	for i := range *nodeSeeds {
		s.seed = *firstNodeSeed + i
		var w *world
		synctest.Test(t, func(t *testing.T) {
			s.newClient = node.begin(t).newClient
			w = run(s)
		})
		if w.violation != "" {
			t.Fatalf("seed %d: %s", s.seed, w.violation)
		}
		for event, n := range w.counts {
			total[event] += n
		}
	}
	t.Log(total)
	return total
}

// compileNodePackage returns a copy of clients/node, with its compiled source in dist.
func compileNodePackage(t *testing.T) string {
	const root, source = "../../../", "clients/node/"
	testserver.Require(t, "node", "node")
	compiler, err := filepath.Abs(root + ".bin/clients/node_modules/typescript/bin/tsc")
	if err == nil {
		_, err = os.Stat(compiler)
	}
	if err != nil {
		testserver.Miss(t, "node", err.Error()+": .ci/clients tools gets it")
	}

	dir := t.TempDir()
	for _, folder := range []string{"src", "test/redis"} {
		if err := os.CopyFS(filepath.Join(dir, folder), os.DirFS(root+source+folder)); err != nil {
			t.Fatal(err)
		}
	}
	if name, ok := strings.CutPrefix(os.Getenv("PAWL_TEST_MUTATED_NAME"), source); ok {
		mutated, err := os.ReadFile(os.Getenv("PAWL_TEST_MUTATED_FILE"))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), mutated, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.CommandContext(t.Context(), "node", compiler, "--noCheck", "--lib", "es5", "--target", "es2022", "--module", "node16", "--rootDir", "src", "--outDir", "dist", "src/redis/roll/client.ts")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("tsc: %v\n%s", err, out)
	}
	return dir
}

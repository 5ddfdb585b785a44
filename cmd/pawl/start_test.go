package main

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Every linked package is initialised at each start, whether it is used or not. These packages are
// slow to initialise, so they must not be linked.
func TestProgramLeavesOutWhatStartsSlowly(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	linked := strings.Fields(string(out))
	if !slices.Contains(linked, "github.com/spf13/cobra") {
		t.Fatalf("got no cobra among %d packages: they are not those of the program", len(linked))
	}
	for _, p := range []string{
		"github.com/cpuguy83/go-md2man/v2/md2man", // the function page writes the man pages without it
		"github.com/russross/blackfriday/v2",      // compiles regular expressions
		"github.com/spf13/cobra/doc",              // imports the two above
		"go.yaml.in/yaml/v3",
	} {
		if slices.Contains(linked, p) {
			t.Errorf("%s is linked again, and initialised at each start. go mod why tells by what", p)
		}
	}
}

var initialised = regexp.MustCompile(`(?m)^init (main|github\.com/pawlock/\S+) @.* (\d+) bytes, \d+ allocs$`)

// startsLightly fails the test if one of pawl's packages allocates much before main. Tables and
// scripts must be built only when they are used.
func startsLightly(t *testing.T, program string) {
	t.Helper()
	const most = 8 << 10
	cmd := exec.Command(program, "version")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	found := initialised.FindAllSubmatch(out, -1)
	if err != nil || len(found) == 0 {
		t.Fatalf("pawl version: %v, with no package of ours in what the runtime tells of its start\n%s", err, out)
	}
	for _, m := range found {
		if n, _ := strconv.Atoi(string(m[2])); n > most {
			t.Errorf("%s: got %d bytes made at each start, before main, want at most %d", m[1], n, most)
		}
	}
}

//go:build unix

package lab_test

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/lab"
)

// To rewrite the lists of scenarios in guarantees.md:
//
//	go test ./cmd/pawl/internal/lab -run Docs -update
var update = flag.Bool("update", false, "rewrite the lists of scenarios in docs/reference/guarantees.md")

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile("../../../../docs/"+name, []byte(text), 0o666); err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Each section of guarantees.md lists exactly the scenarios that demonstrate its guarantee.
func TestDocsOfGuaranteesNameTheirScenarios(t *testing.T) {
	want := map[string]string{}
	for _, s := range lab.Scenarios() {
		if want[s.Guarantee] == "" {
			want[s.Guarantee] = "In the [lab](../guides/redis-locks.md#the-lab): `" + s.Name + "`.\n"
		} else {
			want[s.Guarantee] = strings.TrimSuffix(want[s.Guarantee], ".\n") + ", `" + s.Name + "`.\n"
		}
	}
	line := regexp.MustCompile("(?m)^In the \\[lab\\]\\(../guides/redis-locks\\.md#the-lab\\): .*\\.\n")
	sections := strings.Split(read(t, "reference/guarantees.md"), "\n## ")
	for i, section := range sections[1:] {
		name, _, _ := strings.Cut(section, "\n")
		if got := line.FindString(section); got != want[name] && !*update {
			t.Errorf("%s: got the scenarios %q, want %q: run go test ./cmd/pawl/internal/lab -run Docs -update", name, got, want[name])
		}
		sections[i+1] = strings.TrimRight(line.ReplaceAllString(section, ""), "\n") + "\n"
		if want[name] != "" {
			sections[i+1] += "\n" + want[name]
		}
		delete(want, name)
	}
	for name := range want {
		t.Errorf("%s is the guarantee of a scenario, and has no section", name)
	}
	if *update {
		write(t, "reference/guarantees.md", strings.Join(sections, "\n## "))
	}
}

// The last column of ARCHITECTURE.md's "If you know SET NX" names a scenario in which the row's problem does harm.
func TestTheArchitectureNamesScenariosThatShowTheirProblem(t *testing.T) {
	_, section, _ := strings.Cut(read(t, "../ARCHITECTURE.md"), "\n## If you know SET NX\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := regexp.MustCompile("(?m)\\| `([a-z-]+)` \\|$").FindAllStringSubmatch(section, -1)
	if len(rows) == 0 {
		t.Error("got no scenarios at all: this test does not look where it should")
	}
	for _, row := range rows {
		s, ok := lab.Find(row[1])
		if !ok {
			t.Errorf("there is no scenario %s", row[1])
			continue
		}
		doesHarm := slices.Contains(s.Predicted, lab.LostUpdate) || slices.Contains(s.Predicted, lab.HeldForEver)
		if !doesHarm {
			t.Errorf("%s: got the anomalies %v, want a lost update or a lock that is never freed", s.Name, s.Predicted)
		}
	}
}

func TestDocsRunScenariosThatExist(t *testing.T) {
	files, err := filepath.Glob("../../../../docs/*/*.md")
	if err != nil || len(files) == 0 {
		t.Fatalf("got %d documents, %v", len(files), err)
	}
	for _, file := range append(files, "../../../../README.md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, run := range regexp.MustCompile(`pawl lab run ([a-z][a-z-]*)`).FindAllStringSubmatch(string(text), -1) {
			if _, ok := lab.Find(run[1]); !ok && run[1] != "all" {
				t.Errorf("%s: there is no scenario %s", filepath.Base(file), run[1])
			}
		}
	}
}

package drivertest_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/quorum"
)

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// find returns the first group of every match of pattern in text.
func find(text, pattern string) []string {
	var all []string
	for _, found := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, found[1])
	}
	return all
}

// guaranteesByTestName returns guarantees.md with the names of the subtests as headings and as
// the labels of table rows.
func guaranteesByTestName(t *testing.T) string {
	t.Helper()
	text := read(t, "../../docs/reference/guarantees.md")
	for heading, name := range map[string]string{ // the other subtests are named like their headings
		"Idempotent retries":            "Idempotence",
		"Minimum hold time":             "Keep",
		"Read-write locks":              "ReaderWriter",
		"Semaphores":                    "Counting",
		"FIFO fairness":                 "Fairness",
		"Waking waiters":                "Wakeup",
		"Cancelling an acquire":         "Withdrawal",
		"Late requests":                 "LateRequest",
		"Lock names":                    "AnyKey",
		"Listing holders and waiters":   "Listing",
		"Requested and forced releases": "Revocation",
	} {
		text = strings.ReplaceAll(text, "\n| ["+heading+"]", "\n| ["+name+"]")
		text = strings.ReplaceAll(text, "\n## "+heading+"\n", "\n## "+name+"\n")
	}
	return text
}

func TestGuaranteesAreTheSubtestsOfTheSuite(t *testing.T) {
	files := read(t, "drivertest.go")
	// The package comment ends with the guarantees that only a backend must know.
	_, ofBackends, _ := strings.Cut(files, "# The file of each guarantee")
	ofUsers, _, _ := strings.Cut(guaranteesByTestName(t), "\n## Network partitions") // the sections from there on are not guarantees
	text := ofUsers + strings.ReplaceAll(ofBackends, "\n// # ", "\n## ")
	got, want := find(text, `(?m)^## (.*)$`), drivertest.Guarantees()
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("headings: got %v, want %v", got, want)
	}
	sections := strings.Split(text, "\n## ")[1:]
	for _, s := range sections {
		name, _, _ := strings.Cut(s, "\n")
		shown := find(files, `(?m)^//   - ([a-z]+\.go):.* `+name+`\b`)
		if len(shown) != 1 {
			t.Errorf("%s: got %d lines in the package comment that name its file, want 1", name, len(shown))
			continue
		}
		if _, err := os.Stat(shown[0]); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if !strings.Contains(s, "Broken by:") {
			t.Errorf("%s: does not say what breaks it", name)
		}
	}
}

// The table of guarantees says yes exactly where the store claims the trait. It has no row for
// Fencing, which every store must claim.
func TestGuaranteesSayWhatTheStoresClaim(t *testing.T) {
	text := guaranteesByTestName(t)
	dir, err := file.New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	var nodes []quorum.Node
	for _, name := range []string{"a", "b", "c"} {
		nodes = append(nodes, quorum.Node{Name: name, Backend: memory.New(nil)})
	}
	majority, err := quorum.New(nodes, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer majority.Close()
	columns := map[int]driver.Traits{0: memory.New(nil).Traits(), 1: dir.Traits(), 3: majority.Traits()}
	for column, traits := range columns {
		if !traits.Fencing {
			t.Errorf("%s does not claim Fencing", traits.Name)
		}
		for name, claimed := range map[string]bool{
			"Blocks": traits.Blocks, "Downgrade": traits.Downgrade, "ReaderWriter": traits.Counting,
			"Durability": traits.Durable, "Fairness": traits.Fair, "Counting": traits.Counting,
		} {
			row := find(text, `(?m)^\| \[`+name+`\][^|]*\|(.*)\|$`)
			if len(row) != 1 {
				t.Fatalf("rows of %s: got %d, want 1", name, len(row))
			}
			cell := strings.TrimSpace(strings.Split(row[0], "|")[column])
			if got := strings.HasPrefix(cell, "yes"); got != claimed {
				t.Errorf("%s of %s: the table says %q, the store claims %v", name, traits.Name, cell, claimed)
			}
		}
	}
}

// Each guarantee's subtest catches at least one mutant, so none of them is useless.
func TestEveryGuaranteeKillsAMutant(t *testing.T) {
	killing := make(map[string]bool)
	for _, m := range mutants() {
		for _, name := range m.killers {
			killing[name] = true
			if !slices.Contains(drivertest.Guarantees(), name) {
				t.Errorf("%s: killed by %s, which is no guarantee", m.name, name)
			}
		}
	}
	for _, name := range drivertest.Guarantees() {
		if !killing[name] {
			t.Errorf("%s kills no mutant", name)
		}
	}
}

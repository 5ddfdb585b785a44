package compat_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// An intendedBreak is a line of breaks.txt.
type intendedBreak struct {
	kind, fact string
	row        string // words of its row in the changelog
}

// covers reports whether b.fact is fact, or its first words.
func (b intendedBreak) covers(fact string) bool {
	return regexp.MustCompile(`^` + regexp.QuoteMeta(b.fact) + `($|[^\w/-])`).MatchString(fact)
}

func intendedBreaks(t *testing.T) (all []intendedBreak) {
	format := regexp.MustCompile(`^(go|cli|python|node|sample) (.+?) \| (.+)$`)
	for line := range strings.Lines(read(t, "breaks.txt")) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		m := format.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("breaks.txt: got %q, want KIND FACT | WORDS", line)
		}
		all = append(all, intendedBreak{m[1], m[2], m[3]})
	}
	return all
}

// checkBreaks fails the test unless the breaks that it has found are those that breaks.txt lists for kind.
func checkBreaks(t *testing.T, kind string, found []string) {
	t.Helper()
	unlisted, unfound := compareBreaks(intendedBreaks(t), kind, found)
	for _, fact := range unlisted {
		t.Errorf("gone or changed since the last release. Restore it, or add to test/compat/breaks.txt:\n%s %s | WORDS", kind, fact)
	}
	for _, fact := range unfound {
		t.Errorf("breaks.txt lists a break that does not exist: %s %s", kind, fact)
	}
}

func compareBreaks(listed []intendedBreak, kind string, found []string) (unlisted, unfound []string) {
	unlisted = slices.Clone(found)
	for _, b := range listed {
		if b.kind != kind {
			continue
		}
		unlisted = slices.DeleteFunc(unlisted, b.covers)
		if !slices.ContainsFunc(found, b.covers) {
			unfound = append(unfound, b.fact)
		}
	}
	return unlisted, unfound
}

func TestEveryBreakOfTheSurfaceHasAnUpgradeStep(t *testing.T) {
	heading := "\n### Upgrading from " + testserver.LastRelease(t).Version + "\n"
	_, steps, _ := strings.Cut(read(t, "../../CHANGELOG.md"), heading)
	steps, _, _ = strings.Cut(steps, "\n#")
	rows := regexp.MustCompile(`(?m)^\|.*`).FindAllString(steps, -1)
	for _, b := range intendedBreaks(t) {
		if !slices.ContainsFunc(rows, func(row string) bool { return strings.Contains(row, b.row) }) {
			t.Errorf("%s %s: CHANGELOG.md has no row with %q under %q", b.kind, b.fact, b.row, strings.TrimSpace(heading))
		}
	}
}

func TestAListedBreakExcusesOnlyItsPartOfTheSurface(t *testing.T) {
	listed := []intendedBreak{{kind: "cli", fact: "flag run --wait"}, {kind: "cli", fact: "exit code 7"}, {kind: "cli", fact: "route GET /v1"}, {kind: "go", fact: "command ls"}}
	found := []string{"flag run --wait with a value", "flag run --wait-for with a value", "exit code 79", "route GET /v1/locks: 200", "command ls"}
	unlisted, unfound := compareBreaks(listed, "cli", found)
	if !slices.Equal(unlisted, found[1:]) || !slices.Equal(unfound, []string{"exit code 7", "route GET /v1"}) {
		t.Errorf("got the unlisted breaks %q and the needless lines %q, want %q and two lines", unlisted, unfound, found[1:])
	}
}

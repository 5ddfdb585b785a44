package visitor_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Every Go sample in these guides and adapter comments must also be in a test, so that it is compiled
// and run.
func TestTheCodeInTheDocumentsIsTested(t *testing.T) {
	repo := clone(t)
	var tests strings.Builder
	err := filepath.WalkDir(repo, func(name string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		tests.WriteString(flat(read(t, "", name)))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	adapters, err := filepath.Glob(filepath.Join(repo, "adapters/*/*lock.go"))
	if err != nil {
		t.Fatal(err)
	}
	var guides []string
	for name := range strings.FieldsSeq("../start/go.md fencing.md fencing-sql.md fencing-other.md metrics.md overload.md recipes.md") {
		guides = append(guides, filepath.Join(repo, "docs/guides", name))
	}
	for _, doc := range slices.Concat(adapters, guides) {
		text := read(t, "", doc)
		if filepath.Ext(doc) == ".go" {
			text = commented(text)
		}
		found := 0
		for _, b := range blocks(text) {
			if b.lang != "go" || b.mark == "<!-- run by test/clients -->" { // That package compiles the block itself.
				continue
			}
			if strings.Contains(b.mark, "of terminal") { // a file of a start page, which its terminal runs
				continue
			}
			found++
			// Parts that an empty line separates may be apart in a test. error_checks_test.go
			// makes sure that no error check is missing between them.
			for part := range strings.SplitSeq(b.text, "\n\n") {
				if !strings.Contains(tests.String(), flat(part)) {
					t.Errorf("%s:%d: no test has this code:\n%s", doc, b.line, part)
				}
			}
		}
		if found == 0 {
			t.Errorf("%s: got no code at all: this test does not look where it should", doc)
		}
	}
}

// Other tests run the examples. A guide shows only some of their lines.
func TestTheGuidesQuoteTheirExamples(t *testing.T) {
	for _, c := range []struct{ page, lang, example string }{
		{"cron.md", "ini", "nightly/nightly.service"},
		{"cron.md", "systemd", "nightly/nightly.timer"},
		{"cron.md", "yaml", "nightly/manifests.yaml"},
		{"leader.md", "ini", "standby/worker.service"},
	} {
		quotes := slices.DeleteFunc(blocks(read(t, "../../docs/guides", c.page)), func(b block) bool { return b.lang != c.lang })
		if len(quotes) != 1 || !strings.Contains(flat(read(t, "../../examples", c.example)), flat(quotes[0].text)) {
			t.Errorf("%s: got %+v, want one block of %s with lines of examples/%s", c.page, quotes, c.lang, c.example)
		}
	}
}

// commented returns the code samples in a Go file's comments, as one Markdown code block.
func commented(text string) string {
	var b strings.Builder
	b.WriteString("```go\n")
	for line := range strings.Lines(text) {
		code, _ := strings.CutPrefix(line, "//\t")
		if code == line {
			code = "\n"
		}
		b.WriteString(code)
	}
	return b.String() + "```\n"
}

// flat returns text without indentation or empty lines. Every line is preceded and followed by a
// newline.
func flat(text string) string {
	var b strings.Builder
	b.WriteString("\n")
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}

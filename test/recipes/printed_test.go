package recipes_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestThePrintedSamplesHoldUnderFaults runs the tests in testdata/faults_test.go. It first replaces
// each line "// printed: FILE TEXT" there with the sample in FILE that contains TEXT.
func TestThePrintedSamplesHoldUnderFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds, because it compiles the samples")
	}
	template, err := filepath.Abs("testdata/faults_test.go")
	if err != nil {
		t.Fatal(err)
	}
	marker := regexp.MustCompile(`// printed: (\S+) (.+)`)
	code := marker.ReplaceAllStringFunc(readFile(t, template), func(line string) string {
		m := marker.FindStringSubmatch(line)
		return printedSample(t, m[1], m[2])
	})
	filled := writeTemp(t, "faults_test.go", []byte(code))
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{template: filled}})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-count=1", "-overlay", writeTemp(t, "overlay.json", overlay), "./testdata")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// printedSample returns the first sample in file that contains text. A sample is a Go block of a
// page, a code block of a doc comment, or a paragraph of an Example function.
func printedSample(t *testing.T, file, text string) string {
	content := readFile(t, filepath.Join("../..", file))
	var samples []string
	switch {
	case strings.HasSuffix(file, ".md"):
		for _, m := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(content, -1) {
			samples = append(samples, m[1])
		}
	case strings.HasSuffix(file, "_test.go"):
		samples = strings.Split(content, "\n\n")
	default:
		for _, block := range regexp.MustCompile(`(?m)(^//(\t.*)?\n)+`).FindAllString(content, -1) {
			samples = append(samples, regexp.MustCompile(`(?m)^//`).ReplaceAllString(block, ""))
		}
	}
	i := slices.IndexFunc(samples, func(sample string) bool { return strings.Contains(sample, text) })
	if i < 0 {
		t.Fatalf("%s has no sample with %q", file, text)
	}
	return samples[i]
}

func readFile(t *testing.T, name string) string {
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeTemp(t *testing.T, name string, content []byte) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

package compat_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// A manual is what a release tells its users.
type manual struct {
	pages map[string]string // by path in the repository
	code  string            // the pages' code spans and blocks, the examples and the OpenAPI file
	words map[string]bool   // the words of code
}

func manualOf(t *testing.T, p program) manual {
	m := manual{pages: map[string]string{}, words: map[string]bool{}}
	var code []string
	quoted := regexp.MustCompile("(?s)```.*?```|`[^`\n]+`")
	for _, name := range filesIn(t, p.source) {
		switch {
		case name == "docs/design.md" || strings.HasPrefix(name, "docs/internals/"):
		case name == "README.md" || strings.HasPrefix(name, "docs/") && path.Ext(name) == ".md":
			m.pages[name] = read(t, p.source+"/"+name)
			code = append(code, quoted.FindAllString(m.pages[name], -1)...)
		case name == "serve/openapi.yaml" || strings.HasPrefix(name, "examples/") && !strings.HasSuffix(name, "_test.go"):
			code = append(code, read(t, p.source+"/"+name))
		}
	}
	m.code = strings.Join(code, "\n")
	for _, word := range regexp.MustCompile(`\w+`).FindAllString(m.code, -1) {
		m.words[word] = true
	}
	return m
}

// shows reports whether the manual has the last word of a dotted name, such as Lease.token. It errs
// on the side of yes, because the same word may name something else there.
func (m manual) shows(name string) bool {
	words := regexp.MustCompile(`\w+`).FindAllString(name, -1)
	return len(words) > 0 && m.words[words[len(words)-1]]
}

// filesIn returns the paths of all files below dir, relative to it.
func filesIn(t *testing.T, dir string) (names []string) {
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

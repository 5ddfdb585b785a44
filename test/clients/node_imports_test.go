package clients

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"testing"
)

// It reads the source, because the compiler removes the imports of types.
func TestTheNodePackageHasNoImportCycle(t *testing.T) {
	t.Parallel()
	source, relative := os.DirFS("../../clients/node/src"), regexp.MustCompile(`from "(\..*)\.js"`)
	checked := make(map[string]bool)
	var visit func(file string, importers []string)
	visit = func(file string, importers []string) {
		if slices.Contains(importers, file) {
			t.Fatalf("got the imports %v and then %s again, want no cycle", importers, file)
		}
		if checked[file] {
			return
		}
		text, err := fs.ReadFile(source, file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range relative.FindAllStringSubmatch(string(text), -1) {
			visit(path.Join(path.Dir(file), m[1]+".ts"), append(importers, file))
		}
		checked[file] = true
	}
	visit("index.ts", nil)
	if !checked["transport/multiplex.ts"] {
		t.Errorf("got only %v, want the transport too", checked)
	}
}

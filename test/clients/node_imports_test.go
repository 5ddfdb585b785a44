package clients

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// nodeLayers lists the Node package's folders, and the two files that they share. Each imports only itself and those
// before it. The other files at the top may import anything.
var nodeLayers = strings.Fields("types.ts errors.ts rules runtime sql store observe transport redis memory requests callers hold acquire")

func TestTheNodePackagesFoldersImportOnlyThoseBelowThem(t *testing.T) {
	t.Parallel()
	layer := func(file string) int {
		name, _, inFolder := strings.Cut(file, "/")
		i := slices.Index(nodeLayers, name)
		if i >= 0 {
			return i
		}
		if inFolder {
			t.Fatalf("got the folder %s, want one of %v", name, nodeLayers)
		}
		return len(nodeLayers)
	}
	for file, imports := range nodeImports(t) {
		for _, imported := range imports {
			if layer(imported) > layer(file) {
				t.Errorf("got an import of %s in %s, want imports that point down in %v", imported, file, nodeLayers)
			}
		}
	}
}

func TestTheNodePackageHasNoImportCycle(t *testing.T) {
	t.Parallel()
	imports := nodeImports(t)
	checked := make(map[string]bool)
	var visit func(file string, importers []string)
	visit = func(file string, importers []string) {
		if slices.Contains(importers, file) {
			t.Fatalf("got the imports %v and then %s again, want no cycle", importers, file)
		}
		if checked[file] {
			return
		}
		for _, imported := range imports[file] {
			visit(imported, append(importers, file))
		}
		checked[file] = true
	}
	visit("index.ts", nil)
	if !checked["transport/multiplex.ts"] {
		t.Errorf("got only %v, want the transport too", checked)
	}
}

// nodeImports returns the files that each file of the Node package imports. It reads the source, because the compiler
// removes the imports of types.
func nodeImports(t *testing.T) map[string][]string {
	t.Helper()
	source := os.DirFS("../../clients/node/src")
	relative := regexp.MustCompile(`(?:from |import |import\()"(\.[^"]*)\.js"`)
	imports := make(map[string][]string)
	must(t, fs.WalkDir(source, ".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(source, file)
		for _, m := range relative.FindAllStringSubmatch(string(text), -1) {
			imports[file] = append(imports[file], path.Join(path.Dir(file), m[1]+".ts"))
		}
		return err
	}))
	return imports
}

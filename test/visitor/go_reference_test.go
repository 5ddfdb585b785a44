package visitor_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl"
)

func TestTheGoReferenceHasEveryOption(t *testing.T) {
	var listed, declared []string
	for _, row := range tableRows(goReferenceSection(t, "Options")) {
		listed = append(listed, strings.Trim(row[0], "`"))
		if row[1] == "" {
			t.Errorf("go.md gives no default for %s", row[0])
		}
	}
	for field := range reflect.TypeFor[pawl.Options]().Fields() {
		declared = append(declared, field.Name)
	}
	slices.Sort(listed)
	slices.Sort(declared)
	if !slices.Equal(listed, declared) {
		t.Errorf("go.md: got the options %v, want %v", listed, declared)
	}
}

// An error variable needs a row of its own. An error type is only mentioned.
func TestTheGoReferenceHasEveryError(t *testing.T) {
	section := goReferenceSection(t, "Errors")
	var listed, declared []string
	for _, row := range tableRows(section) {
		if strings.HasPrefix(row[0], "`") {
			listed = append(listed, strings.Trim(row[0], "`"))
		}
	}
	for _, name := range exportedByRoot(t) {
		switch {
		case strings.HasSuffix(name, "Error"):
			if !regexp.MustCompile("`\\*(pawl\\.)?" + name + "`").MatchString(section) {
				t.Errorf("go.md does not mention the type %s", name)
			}
		case strings.HasPrefix(name, "Err"):
			declared = append(declared, name)
		}
	}
	slices.Sort(listed)
	slices.Sort(declared)
	if len(listed) == 0 || !slices.Equal(listed, declared) {
		t.Errorf("go.md: got the errors %v, want %v", listed, declared)
	}
}

func TestTheGoReferenceHasTheRequiredVersions(t *testing.T) {
	section := goReferenceSection(t, "Library versions")
	language := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindStringSubmatch(read(t, "../..", "go.mod"))[1]
	if !strings.Contains(section, "needs Go "+language+".") {
		t.Errorf("go.md does not say that pawl needs Go %s", language)
	}
	var listed []string
	for _, row := range tableRows(section) {
		requirement := strings.Trim(row[1], "`") + " " + row[2]
		for module := range strings.SplitSeq(strings.ReplaceAll(row[0], "`", ""), ", ") {
			listed = append(listed, module)
			if !strings.Contains(flat(read(t, "../..", module+"/go.mod")), "\n"+requirement+"\n") {
				t.Errorf("go.md says %s, which %s/go.mod does not require", requirement, module)
			}
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^\t\./(.+)$`).FindAllStringSubmatch(read(t, "../..", "go.work"), -1) {
		top, _, _ := strings.Cut(m[1], "/")
		isLibrary := !slices.Contains([]string{"cmd", "examples", "test"}, top)
		if isLibrary && !slices.Contains(listed, m[1]) {
			t.Errorf("go.md gives no library version for the module %s", m[1])
		}
	}
}

func goReferenceSection(t *testing.T, heading string) string {
	t.Helper()
	_, section, found := strings.Cut(read(t, "../..", "docs/reference/go.md"), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("go.md has no heading %q", heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	return section
}

// tableRows returns the cells of the first table in text, without its header.
func tableRows(text string) (rows [][]string) {
	_, body, _ := strings.Cut(text, "---|\n")
	for line := range strings.Lines(body) {
		if !strings.HasPrefix(line, "| ") {
			break
		}
		rows = append(rows, strings.Split(strings.TrimSuffix(line[len("| "):], " |\n"), " | "))
	}
	return rows
}

// exportedByRoot returns the names of the exported variables, constants and types of package pawl.
func exportedByRoot(t *testing.T) (names []string) {
	files, err := filepath.Glob("../../*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.FileExports(file)
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				return false
			case *ast.TypeSpec:
				names = append(names, n.Name.Name)
			case *ast.ValueSpec:
				for _, id := range n.Names {
					names = append(names, id.Name)
				}
			}
			return true
		})
	}
	return names
}

package compat_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Some environment variables and JSON fields appear only in rare situations, so these functions find
// them in the source code.

// inspect calls f for each node of the product's Go files in dir.
func inspect(t *testing.T, dir string, f func(file string, n ast.Node)) {
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".bin", ".git", "clients", "test", "testdata", "testserver"}, d.Name()):
			return fs.SkipDir
		case filepath.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(file) {
			f(strings.TrimPrefix(name, dir+"/"), n)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func variablesIn(t *testing.T, dir string) (names []string) {
	variable := regexp.MustCompile(`^"((?:PAWL|XDG|NO)_[A-Z_]+)=?"$`)
	inspect(t, dir, func(_ string, n ast.Node) {
		if lit, ok := n.(*ast.BasicLit); ok {
			if m := variable.FindStringSubmatch(lit.Value); m != nil {
				names = append(names, m[1])
			}
		}
	})
	return names
}

// An object is a struct with JSON fields.
type object struct {
	file   string
	fields surface
}

// basicTypes returns a function that gives the predeclared type as which JSON encodes typ, a type that
// is used in file, or "" if there is none. For example, "type integer int64" is encoded as an int64,
// unless it has its own marshal method.
func basicTypes(t *testing.T, dir string) func(file string, typ ast.Expr) string {
	id := func(file string, typ ast.Expr) string {
		return filepath.Dir(file) + "." + strings.TrimPrefix(types.ExprString(typ), "*")
	}
	declared, writesItself := map[string]ast.Expr{}, map[string]bool{}
	inspect(t, dir, func(file string, n ast.Node) {
		switch n := n.(type) {
		case *ast.TypeSpec:
			declared[id(file, n.Name)] = n.Type
		case *ast.FuncDecl:
			if n.Recv != nil && (n.Name.Name == "MarshalJSON" || n.Name.Name == "MarshalText") {
				writesItself[id(file, n.Recv.List[0].Type)] = true
			}
		}
	})
	return func(file string, typ ast.Expr) string {
		if under, ok := declared[id(file, typ)]; ok && !writesItself[id(file, typ)] {
			typ = under
		}
		if name := strings.TrimPrefix(types.ExprString(typ), "*"); types.Universe.Lookup(name) != nil {
			return name
		}
		return ""
	}
}

// objectsIn returns the structs of the CLI and the server, with the JSON fields that shown accepts. It
// leaves out a struct with mostly other fields, which is a private message or a stored format.
func objectsIn(t *testing.T, dir string, shown func(string) bool) (all []object) {
	basicType := basicTypes(t, dir)
	inspect(t, dir, func(file string, n ast.Node) {
		s, ok := n.(*ast.StructType)
		isOutput := strings.HasPrefix(file, "cmd/") || strings.HasPrefix(file, "serve/")
		isPrivate := strings.Contains(file, "/forpid") // only pawl's own renewer reads that message
		if !ok || !isOutput || isPrivate {
			return
		}
		fields, public, private := surface{}, 0, 0
		for _, f := range s.Fields.List {
			if f.Tag == nil {
				continue
			}
			name, options, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
			if name == "" || name == "-" {
				continue
			}
			if !shown(name) {
				private++
				continue
			}
			public++
			fields.add("%s", name)
			if basic := basicType(file, f.Type); basic != "" {
				fields.add("%s as %s", name, basic)
			}
			if options == "" {
				fields.add("%s always", name)
			}
		}
		if public > private {
			all = append(all, object{file, fields})
		}
	})
	return all
}

// missingFields returns the JSON fields that exist in the source tree old, but not in later. A struct
// may have been moved or renamed, so each is compared with its closest match.
func missingFields(t *testing.T, old, later string, shown func(string) bool) (missing []string) {
	candidates := objectsIn(t, later, anyName)
	for _, o := range objectsIn(t, old, shown) {
		fewest := o.fields.missing(nil)
		for _, c := range candidates {
			if m := o.fields.missing(c.fields); len(m) < len(fewest) {
				fewest = m
			}
		}
		if len(fewest) > 0 {
			missing = append(missing, fmt.Sprintf("JSON fields of %s: %s", o.file, strings.Join(fewest, ", ")))
		}
	}
	return missing
}

func anyName(string) bool { return true }

func TestASurfaceKnowsAFieldByHowItIsWritten(t *testing.T) {
	source := func(field, rest string) string {
		return tree(t, map[string]string{"serve/p.go": "package p\ntype o struct{ N " + field + " `json:\"n\"` }\n" + rest})
	}
	old := source("int64", "")
	for _, c := range []struct {
		field, rest string
		changed     bool
	}{
		{"count", "type count int64", false},
		{"string", "", true},
		{"count", "type count string", true},
		{"count", "type count int64\nfunc (*count) MarshalText() ([]byte, error)", true},
	} {
		if got := missingFields(t, old, source(c.field, c.rest), anyName); (len(got) > 0) != c.changed {
			t.Errorf("%s, %q: got %q, want a change: %t", c.field, c.rest, got, c.changed)
		}
	}
}

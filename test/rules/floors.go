// Package rules checks project rules that the compiler can't. They say which package may import which,
// and that the root module depends only on the standard library. They also restrict file names, and
// require that the tests which the documents name exist. The layers are:
//
//	driver < internal < backends < pawl < sim, fence and other helpers < cmd
//
// ARCHITECTURE.md gives the reasons. The rules are listed in rules.go, one function each.
package rules

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Root is the path of the root module, and of the package that users import.
const Root = "github.com/pawlock/pawl"

// A Finding says where a rule is broken, and why that matters.
type Finding struct {
	File string // relative to the root of the repository
	Line int    // 0 for a finding about the whole file
	Why  string
}

// String formats f like a compiler error.
func (f Finding) String() string {
	if f.Line == 0 {
		return f.File + ": " + f.Why
	}
	return fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Why)
}

// Check returns the rule violations in the repository repo, sorted by file. It fails if a file can't
// be read or parsed.
func Check(repo fs.FS) ([]Finding, error) {
	r, err := read(repo)
	if err != nil {
		return nil, err
	}
	var found []Finding
	for _, rule := range rules {
		rule(r, func(file string, line int, why string) {
			found = append(found, Finding{file, line, why})
		})
	}
	slices.SortFunc(found, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Why, b.Why))
	})
	return found, nil
}

// A repository is the input of the rules.
type repository struct {
	files   []*file
	modules map[string]string // the text of each go.mod, by directory; "." is the root
	work    string            // text of go.work
	sums    []string          // paths of the go.sum files
	docs    map[string]string // the text of each document, by path
}

// A file is a parsed Go file.
type file struct {
	path   string // relative to the root of the repository
	dir    string // the directory of path, "." for the root package
	module string // the directory of the file's module
	test   bool
	set    *token.FileSet
	syntax *ast.File
}

// line returns the line number of n in f.
func (f *file) line(n ast.Node) int { return f.set.Position(n.Pos()).Line }

// isIgnoredExample reports whether f is an example that the go command counts to no module.
func (f *file) isIgnoredExample() bool {
	return top(f.dir) == "examples" && len(f.syntax.Comments) > 0 && f.syntax.Comments[0].List[0].Text == "//go:build ignore"
}

// imports yields each import path of f, with its line number.
func (f *file) imports(yield func(string, int) bool) {
	for _, spec := range f.syntax.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err == nil && !yield(p, f.line(spec)) { // err is nil, because the parser has validated the literal
			return
		}
	}
}

func read(repo fs.FS) (*repository, error) {
	r := &repository{modules: make(map[string]string), docs: make(map[string]string)}
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && ignored(d.Name()):
			return fs.SkipDir
		case d.IsDir():
			return nil
		}
		return r.add(repo, name)
	})
	if err != nil {
		return nil, err
	}
	for _, f := range r.files {
		for f.module = f.dir; f.module != "." && r.modules[f.module] == ""; {
			f.module = path.Dir(f.module)
		}
	}
	return r, nil
}

// ignored reports whether the rules skip a directory of this name, because it has none of the
// project's source.
func ignored(dir string) bool {
	return strings.HasPrefix(dir, ".") && dir != ".github" || strings.HasPrefix(dir, "_") || dir == "testdata" || dir == "node_modules"
}

func (r *repository) add(repo fs.FS, name string) error {
	base := path.Base(name)
	switch {
	case name == "go.work", path.Ext(name) == ".md":
	case path.Ext(name) != ".go" && base != "go.mod" && base != "go.sum":
		return nil
	}
	text, err := fs.ReadFile(repo, name)
	if err != nil {
		return err
	}
	switch {
	case base == "go.mod":
		r.modules[path.Dir(name)] = string(text)
	case base == "go.sum":
		r.sums = append(r.sums, name)
	case name == "go.work":
		r.work = string(text)
	case path.Ext(name) == ".md":
		r.docs[name] = string(text)
	default:
		f := &file{path: name, dir: path.Dir(name), test: strings.HasSuffix(name, "_test.go"), set: token.NewFileSet()}
		f.syntax, err = parser.ParseFile(f.set, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		r.files = append(r.files, f)
	}
	return nil
}

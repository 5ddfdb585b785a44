package rules

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

// documentsNameTests reports documents that name a test which does not exist. A prefix of a test's
// name is accepted.
func documentsNameTests(r *repository, report func(string, int, string)) {
	var funcs []string
	for _, names := range r.tests() {
		funcs = append(funcs, names...)
	}
	named := regexp.MustCompile(`(func )?\b(?:Test|Benchmark|Fuzz)[A-Z]\w*`)
	for doc, text := range r.docs {
		for i, line := range strings.Split(text, "\n") {
			for _, m := range named.FindAllStringSubmatch(line, -1) {
				isOurs := m[1] == "" && m[0] != "TestCase" // that is Python's
				if isOurs && !slices.ContainsFunc(funcs, func(name string) bool { return strings.HasPrefix(name, m[0]) }) {
					report(doc, i+1, "names the test "+m[0]+", which does not exist")
				}
			}
		}
	}
}

// commandsRunTests reports documented go test commands whose -run or -bench matches nothing in their
// package. Such a command would pass without testing anything.
func commandsRunTests(r *repository, report func(string, int, string)) {
	tests := r.tests()
	command := regexp.MustCompile("go test [^`#|]*")
	folder := regexp.MustCompile(` (?:-C |\./)([\w/]*\w)(?: |$)`)
	pattern := regexp.MustCompile(`-(?:run|bench)[ =]'?\^?([A-Z][a-z]\w*)`)
	for doc, text := range r.docs {
		for i, line := range strings.Split(text, "\n") {
			for _, c := range command.FindAllString(line, -1) {
				dir, name := folder.FindStringSubmatch(c), pattern.FindStringSubmatch(c)
				if dir != nil && name != nil && !slices.ContainsFunc(tests[dir[1]], func(test string) bool { return strings.Contains(test, name[1]) }) {
					report(doc, i+1, name[1]+" matches no test in "+dir[1])
				}
			}
		}
	}
}

// tests returns the names of the exported functions in test files, by directory.
func (r *repository) tests() map[string][]string {
	names := make(map[string][]string)
	for _, f := range r.files {
		for _, d := range f.syntax.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && f.test && fn.Recv == nil && fn.Name.IsExported() {
				names[f.dir] = append(names[f.dir], fn.Name.Name)
			}
		}
	}
	return names
}

package visitor_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A fragment can be part of a test and still omit the error check that follows it there. Users
// copy the fragment, and then work without the lock.
func TestTheGoSamplesCheckTheirErrors(t *testing.T) {
	repo, samples := clone(t), 0
	err := filepath.WalkDir(repo, func(name string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, _ := filepath.Rel(repo, name) // can't fail: both paths are absolute
		for _, sample := range goSamples(t, name) {
			samples++
			unchecked, err := uncheckedCalls(sample)
			if err != nil {
				t.Errorf("%s: this sample is not Go: %v\n%s", rel, err, sample)
			}
			for _, call := range unchecked {
				t.Errorf("%s: a sample does not check the error of %s", rel, call)
			}
		}
		return nil
	})
	if err != nil || samples < 50 {
		t.Errorf("got %d samples, %v", samples, err)
	}
}

func TestAnOmittedErrorCheckIsFound(t *testing.T) {
	const check = "\nif err != nil { return err }\n"
	for sample, want := range map[string]int{
		"lease, err := lock.Acquire(ctx)" + check + "defer lease.Release(ctx)": 0,
		"err := lock.Do(ctx, work)":                                       0,
		"client, err := pawl.New(b, nil)\n...\nerr = lock.Do(ctx, work)":  0,
		"_, err = tx.Exec(q)\nif err := cmp.Or(lost, err); err != nil {}": 0,

		"lease, err := lock.Acquire(ctx)":                               1,
		"lease, err := lock.Acquire(ctx)\n...\nwork()":                  1,
		"lease, _ := lock.Acquire(ctx)\nwork()":                         1,
		"lock.Acquire(ctx)\nwork()":                                     1,
		"lease, err := worker.Resume(ctx, h)\n\ndefer lease.Release(c)": 1,
		"lease, err := lock.TryAcquire(ctx)\nh, err := lease.Detach(c)": 2,
		"state, err := client.Inspect(ctx, k)\nuse(state)":              1,
		"err := read()\nif err := write(); err != nil {}":               1,
		"func f() { s, err := open()\nuse(s) }":                         1,
	} {
		if got, err := uncheckedCalls(sample); len(got) != want || err != nil {
			t.Errorf("got %q and %v, want %d unchecked calls in:\n%s", got, err, want, sample)
		}
	}
}

// protecting are the calls after whose failure the work is unprotected, or lost. A sample must
// show their error check, and can't leave it to the reader.
var protecting = []string{"Acquire", "TryAcquire", "Campaign", "Resume", "Detach", "Downgrade", "Check", "CheckPgx", "Held", "Raise", "Commit"}

// goSamples returns the Go blocks of a page, or the code blocks in the comments of a Go file. It
// skips those without an error or a protecting call, such as tables and signatures.
func goSamples(t *testing.T, file string) (samples []string) {
	switch {
	case strings.HasSuffix(file, ".md"):
		for _, b := range blocks(read(t, "", file)) {
			if b.lang == "go" {
				samples = append(samples, b.text)
			}
		}
	case strings.HasSuffix(file, ".go") && !strings.HasSuffix(file, "_test.go"):
		for _, block := range regexp.MustCompile(`(?m)(^//(\t.*)?\n)+`).FindAllString(read(t, "", file), -1) {
			samples = append(samples, regexp.MustCompile(`(?m)^//`).ReplaceAllString(block, ""))
		}
	}
	canFail := regexp.MustCompile(`\berr :?= |\.(` + strings.Join(protecting, "|") + `)\(`)
	return slices.DeleteFunc(samples, func(sample string) bool { return !canFail.MatchString(sample) })
}

// uncheckedCalls returns the calls in sample whose error the next statement does not read. Unless a
// call is protecting, the sample may also end after it, or have "..." in place of the check.
func uncheckedCalls(sample string) (calls []string, err error) {
	file, err := parseSample(sample)
	if err != nil {
		return nil, err
	}
	for n := range ast.Preorder(file) {
		body, ok := n.(*ast.BlockStmt)
		if !ok {
			continue
		}
		for i, statement := range body.List {
			call, assignsErr := callIn(statement)
			if call == nil {
				continue
			}
			rest := body.List[i+1:]
			checked := assignsErr && len(rest) > 0 && readsErr(rest[0])
			leftToReader := !assignsErr || len(rest) == 0 || isEllipsis(rest[0])
			if !checked && (isProtecting(call) || !leftToReader) {
				calls = append(calls, types.ExprString(call.Fun))
			}
		}
	}
	return calls, nil
}

// parseSample parses declarations or statements. A line "..." becomes an empty block.
func parseSample(sample string) (*ast.File, error) {
	sample = regexp.MustCompile(`(?m)^(package .*|import \([^)]*\)|import .*)$`).ReplaceAllString(sample, "")
	sample = regexp.MustCompile(`(?m)^\s*\.\.\.$`).ReplaceAllString(sample, "{}")
	if file, err := parser.ParseFile(token.NewFileSet(), "", "package p\n"+sample, parser.SkipObjectResolution); err == nil {
		return file, nil
	}
	return parser.ParseFile(token.NewFileSet(), "", "package p\nfunc _() {\n"+sample+"\n}", parser.SkipObjectResolution)
}

// callIn returns the call that statement consists of or assigns from, or nil.
func callIn(statement ast.Stmt) (call *ast.CallExpr, assignsErr bool) {
	switch s := statement.(type) {
	case *ast.ExprStmt:
		call, _ = s.X.(*ast.CallExpr)
	case *ast.AssignStmt:
		call, _ = s.Rhs[0].(*ast.CallExpr)
		assignsErr = slices.ContainsFunc(s.Lhs, isErr)
	}
	return call, assignsErr
}

// readsErr reports whether node reads err before it assigns it.
func readsErr(node ast.Node) bool {
	for n := range ast.Preorder(node) {
		if s, ok := n.(*ast.AssignStmt); ok && slices.ContainsFunc(s.Lhs, isErr) {
			return readsErr(s.Rhs[0])
		}
		if e, ok := n.(ast.Expr); ok && isErr(e) {
			return true
		}
	}
	return false
}

func isErr(e ast.Expr) bool {
	id, ok := e.(*ast.Ident)
	return ok && id.Name == "err"
}

func isEllipsis(statement ast.Stmt) bool {
	body, ok := statement.(*ast.BlockStmt)
	return ok && len(body.List) == 0
}

func isProtecting(call *ast.CallExpr) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	return ok && slices.Contains(protecting, method.Sel.Name)
}

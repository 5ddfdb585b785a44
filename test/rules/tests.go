package rules

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// parallelIsTheBudgets checks that only testserver.Run sets -parallel. A package that raised it would
// take CPU time from the packages that run concurrently.
func parallelIsTheBudgets(r *repository, report func(string, int, string)) {
	flag := regexp.MustCompile("^[\"`]-*test\\.parallel\\b")
	for _, f := range r.files {
		if f.dir == "internal/testkit/testserver" {
			continue
		}
		for n := range ast.Preorder(f.syntax) {
			if lit, ok := n.(*ast.BasicLit); ok && flag.MatchString(lit.Value) {
				report(f.path, f.line(lit), "sets -parallel by itself: let TestMain call testserver.Run, which has the budget of the machine")
			}
		}
	}
}

// synctestIsWrapped keeps tests from a crash of Go's race detector, which internal/testkit/synctest avoids.
func synctestIsWrapped(r *repository, report func(string, int, string)) {
	for _, f := range r.files {
		for p, line := range f.imports {
			if p == "testing/synctest" && f.dir != "internal/testkit/synctest" {
				report(f.path, line, "imports testing/synctest, which can crash under the race detector: import github.com/pawlock/pawl/internal/testkit/synctest")
			}
		}
	}
}

// shortOnlySkips checks that -short only skips tests, and never shrinks them. CI does not rerun a test
// that has passed completely with -short, so its large form would never run.
func shortOnlySkips(r *repository, report func(string, int, string)) {
	for _, f := range r.files {
		var guard ast.Expr // the condition of the last if statement that skips
		for n := range ast.Preorder(f.syntax) {
			switch n := n.(type) {
			case *ast.IfStmt:
				if slices.ContainsFunc(n.Body.List, isSkip) {
					guard = n.Cond
				}
			case *ast.SelectorExpr:
				if types.ExprString(n) == "testing.Short" && (guard == nil || n.Pos() > guard.End()) {
					report(f.path, f.line(n), "testing.Short does more than skip: put the long part into a test or subtest that skips")
				}
			}
		}
	}
}

func isSkip(s ast.Stmt) bool {
	if e, ok := s.(*ast.ExprStmt); ok {
		if call, ok := e.X.(*ast.CallExpr); ok {
			method, ok := call.Fun.(*ast.SelectorExpr)
			return ok && strings.HasPrefix(method.Sel.Name, "Skip")
		}
	}
	return false
}

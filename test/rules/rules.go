package rules

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A rule calls report for each of its violations in r.
type rule func(r *repository, report func(file string, line int, why string))

var rules = []rule{
	rootStandsAlone,
	floorsHold,
	workIsComplete,
	modulesAreInLockstep,
	testingStaysInTests,
	namesSayWhat,
	nothingRunsUnasked,
	clockIsASeam,
	nothingIsLeftToDo,
	documentsNameTests,
	commandsRunTests,
	parallelIsTheBudgets,
	shortOnlySkips,
	synctestIsWrapped,
	recordKeepsTimingApart,
	ownersActAlone,
	hintsGrantNothing,
}

// rootStandsAlone keeps the root module free of dependencies. An import of a nested module would
// compile in the workspace, but fail for users.
func rootStandsAlone(r *repository, report func(string, int, string)) {
	if slices.Contains(r.sums, "go.sum") {
		report("go.sum", 0, "the root module requires nothing, and so has no sums")
	}
	for i, line := range strings.Split(r.modules["."], "\n") {
		if word, _, _ := strings.Cut(strings.TrimSpace(line), " "); word == "require" || word == "replace" || word == "tool" {
			report("go.mod", i+1, "the root module has a "+word+": it needs nothing but the standard library")
		}
	}
	for _, f := range r.files {
		if f.module != "." || f.isIgnoredExample() {
			continue
		}
		for p, line := range f.imports {
			first, _, _ := strings.Cut(p, "/")
			dir, ours := within(p)
			switch {
			case !ours && (strings.Contains(first, ".") || first == "C"):
				report(f.path, line, "the root module imports "+p+": it needs nothing but the standard library, in tests too")
			case ours && r.moduleOf(dir) != ".":
				report(f.path, line, "the root module imports "+p+", which is another module: without the workspace it does not build")
			}
		}
	}
}

// The floors, from the ground up. A folder stands on a floor with all that is
// in it. Backends may stand on record, which is half of one. fence and metrics stand on
// pawl, beside the backends. adapters, serve, cmd, examples and test are the roof, which nothing
// else imports.
var (
	backends = []string{"memory", "file", "redis", "quorum", "etcd", "zookeeper", "fault", "record", "sqlstore", "nats", "kubernetes", "s3"}
	roof     = []string{"adapters", "serve", "cmd", "examples", "test"}
)

// floorsHold checks that packages import only from lower layers. Tests are exempt, because a backend's
// tests may use the core, and the core's tests need a backend.
func floorsHold(r *repository, report func(string, int, string)) {
	for _, f := range r.files {
		if f.test {
			continue
		}
		from := top(f.dir)
		for p, line := range f.imports {
			dir, ours := within(p)
			if !ours {
				continue
			}
			to := top(dir)
			switch {
			case from == to:
			case f.dir == "driver/drivertest" && to == "internal": // the suite is no part of the contract
			case from == "driver":
				report(f.path, line, "driver imports "+p+": it is the ground and stands on the standard library alone")
			case (path.Dir(f.dir) == "internal/testkit" || f.dir == "redis/internal/redistest") && to == ".": // these test kits run the core on a backend
			case from == "storeurl" && to != "driver" && to != "internal":
				report(f.path, line, "storeurl imports "+p+": it knows no store, so that users choose theirs")
			case to == "storeurl" && (slices.Contains(backends, from) || f.dir == "internal/opening"):
			case f.dir == "redis/internal/redisurl" && to == "quorum": // it opens Redlock URLs
			case from == "internal" && to != "driver":
				report(f.path, line, "internal imports "+p+": it stands on driver alone")
			case slices.Contains(backends, from) && to == ".":
				report(f.path, line, "the backend "+from+" imports pawl: backends are below it and know driver alone")
			case slices.Contains(backends, from) && to != "driver" && to != "internal" && to != "record":
				report(f.path, line, "the backend "+from+" imports "+p+": backends know driver alone, not each other")
			case from == "fence" && to != "." && to != "driver" && to != "internal" && !slices.Contains(roof, to):
				report(f.path, line, "fence imports "+p+": it knows tokens, and no backend that grants them")
			case from == "adapters" && to != ".":
				report(f.path, line, "adapters import "+p+": they know pawl and no backend, so that users choose theirs")
			case from == "metrics" && to != "." && to != "driver" && to != "internal":
				report(f.path, line, "metrics import "+p+": they know pawl and no backend, so that users choose theirs")
			case from == "serve" && to != "." && to != "driver" && to != "internal":
				report(f.path, line, "serve imports "+p+": it shows the locks of any store, and knows none")
			case from == "." && to != "driver" && to != "internal":
				report(f.path, line, "pawl imports "+p+": it knows driver and no backend, so that users choose theirs")
			case slices.Contains(roof, to) && !slices.Contains(roof, from):
				report(f.path, line, from+" imports "+p+", which is above it")
			}
		}
	}
}

// workIsComplete checks that every module is in go.work, so that the pattern "work" includes it.
// Modules that would raise the dependency versions of the others must stay out of it.
func workIsComplete(r *repository, report func(string, int, string)) {
	for dir := range r.modules {
		in := regexp.MustCompile(`(?m)^\s*(use\s+)?(\./)?` + regexp.QuoteMeta(dir) + `\s*$`).MatchString(r.work)
		switch out := top(dir) == "tools" || dir == "test/bench"; {
		case !in && !out:
			report(path.Join(dir, "go.mod"), 0, "this module is not in go.work, where the checks and tests look for it")
		case in && out:
			report("go.work", 0, dir+" is in go.work, where it raises the versions of all other modules")
		}
	}
}

// modulesAreInLockstep checks that each published module that imports an internal package of the root
// module also imports internal/lockstep.
func modulesAreInLockstep(r *repository, report func(string, int, string)) {
	usesInternal, inLockstep := map[string]bool{}, map[string]bool{}
	for _, f := range r.files {
		if f.test || slices.Contains([]string{".", "test", "examples"}, top(f.module)) {
			continue
		}
		for p := range f.imports {
			dir, ours := within(p)
			if ours && r.moduleOf(dir) == "." && slices.Contains(strings.Split(dir, "/"), "internal") {
				usesInternal[f.module] = true
			}
			if ours && dir == "internal/lockstep" {
				inLockstep[f.module] = true
			}
		}
	}
	for module := range usesInternal {
		if !inLockstep[module] {
			report(path.Join(module, "go.mod"), 0, "this module imports internal packages: name the constant of internal/lockstep, so that a mixed build fails")
		}
	}
}

// testingStaysInTests keeps package testing and the test helpers out of users' programs.
func testingStaysInTests(r *repository, report func(string, int, string)) {
	forTests := func(dir string) bool {
		return strings.HasSuffix(dir, "test") || top(dir) == "test" || strings.HasPrefix(dir, "internal/testkit/")
	}
	for _, f := range r.files {
		if f.test || forTests(f.dir) {
			continue
		}
		for p, line := range f.imports {
			dir, ours := within(p)
			if p == "testing" || strings.HasPrefix(p, "testing/") || ours && forTests(dir) {
				report(f.path, line, "imports "+p+" outside tests: it would end up in users' programs")
			}
		}
	}
}

// namesSayWhat forbids meaningless names, such as util, for files and packages.
func namesSayWhat(r *repository, report func(string, int, string)) {
	empty := []string{"util", "utils", "common", "helper", "helpers", "types", "models", "base", "misc"}
	for _, f := range r.files {
		stem := strings.TrimSuffix(strings.TrimSuffix(path.Base(f.path), ".go"), "_test")
		if i := strings.LastIndex(stem, "_"); slices.Contains(empty, stem) || slices.Contains(append(empty, "impl"), stem[i+1:]) {
			report(f.path, 0, "the file's name does not say what is in it")
		}
		if name := strings.TrimSuffix(f.syntax.Name.Name, "_test"); slices.Contains(empty, name) {
			report(f.path, f.line(f.syntax.Name), "package "+name+" does not say what is in it")
		}
	}
}

// nothingRunsUnasked forbids init functions, so that importing a package has no side effects.
func nothingRunsUnasked(r *repository, report func(string, int, string)) {
	for _, f := range r.files {
		for _, d := range f.syntax.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && fn.Name.Name == "init" {
				report(f.path, f.line(fn), "init runs without being asked")
			}
		}
	}
}

// clockIsASeam makes the core use its Clock, so that a lease can be simulated, and tested to the
// nanosecond. The root package reads the time only in its clock files, and uses only timers that it
// can stop. A state machine, such as a lease's, uses neither a clock nor timers: its caller passes the
// time.
func clockIsASeam(r *repository, report func(string, int, string)) {
	for _, f := range r.files {
		var bypasses []string
		switch {
		case f.dir == "internal/term" || f.dir == "internal/ballot" || f.dir == pacePackage || f.path == "record/decide.go":
			bypasses = []string{"Now", "Since", "Until", "Sleep", "After", "Tick", "AfterFunc", "NewTimer", "NewTicker"}
		case f.dir == "." && !strings.HasPrefix(f.path, "clock"):
			bypasses = []string{"Now", "Since", "Sleep", "After", "Tick"} // Until is allowed, for context deadlines
		}
		if f.test || bypasses == nil {
			continue
		}
		name := "time" // the name under which f imports package time
		for _, spec := range f.syntax.Imports {
			if spec.Path.Value == `"time"` && spec.Name != nil {
				name = spec.Name.Name
			}
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			sel, ok := n.(*ast.SelectorExpr)
			if !ok || !slices.Contains(bypasses, sel.Sel.Name) {
				return true
			}
			if x, ok := sel.X.(*ast.Ident); ok && x.Name == name {
				report(f.path, f.line(sel), "time."+sel.Sel.Name+" bypasses the clock: only a Clock reads the time")
			}
			return true
		})
	}
}

// nothingIsLeftToDo forbids to-do markers in comments.
func nothingIsLeftToDo(r *repository, report func(string, int, string)) {
	note := regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|X` + `XX)\b`)
	for _, f := range r.files {
		for _, group := range f.syntax.Comments {
			for _, c := range group.List {
				if m := note.FindString(c.Text); m != "" {
					report(f.path, f.line(c), m+" in a comment: do it or file it")
				}
			}
		}
	}
}

// within returns the directory of the package p, and whether p is part of this repository.
func within(p string) (dir string, ours bool) {
	if p == Root {
		return ".", true
	}
	return strings.CutPrefix(p, Root+"/")
}

// top returns the first element of a directory's path, which determines its layer.
func top(dir string) string {
	first, _, _ := strings.Cut(dir, "/")
	return first
}

// moduleOf returns the directory of the module that dir belongs to.
func (r *repository) moduleOf(dir string) string {
	for dir != "." && r.modules[dir] == "" {
		dir = path.Dir(dir)
	}
	return dir
}

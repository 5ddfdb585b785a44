package compat_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/pawlock/pawl"

func TestTheSurfaceOfTheGoModulesStays(t *testing.T) {
	last := lastRelease(t)
	m := manualOf(t, last)
	var found []string
	for _, dir := range libraries(t, last) {
		for _, c := range goChanges(t, last.source, "../..", dir) {
			if m.showsGo(c) {
				found = append(found, c.String())
			}
		}
	}
	checkBreaks(t, "go", found)

	for c, want := range map[goChange]bool{
		{dir: ".", name: "Client.Mutex"}:          true,
		{dir: "quorum", name: "Options.MaxSkew"}:  true,
		{dir: "redis/goredis"}:                    true,
		{dir: "driver", name: "Line"}:             false,
		{dir: "driver/drivertest", name: "Write"}: false,
	} {
		if got := m.showsGo(c); got != want {
			t.Errorf("the manual shows %v: got %t, want %t", c, got, want)
		}
	}
}

// A goChange is an incompatible change of an exported name, or without a name, of a whole package.
type goChange struct{ dir, name, how string }

func (c goChange) String() string {
	return strings.TrimSuffix(path.Join("pawl", c.dir)+"."+c.name, ".") + ": " + c.how
}

func (m manual) showsGo(c goChange) bool {
	named := c.dir == "." || strings.Contains(m.code, path.Base(c.dir)+".") || strings.Contains(m.code, module+"/"+c.dir)
	return named && (c.name == "" || m.shows(c.name))
}

// libraries returns the folders of the library modules of p, such as "." and "./etcd".
func libraries(t *testing.T, p program) (dirs []string) {
	for _, m := range regexp.MustCompile(`(?m)^\t(\.\S*)$`).FindAllStringSubmatch(read(t, p.source+"/go.work"), -1) {
		if top, _, _ := strings.Cut(path.Clean(m[1]), "/"); !slices.Contains([]string{"cmd", "examples", "test"}, top) {
			dirs = append(dirs, m[1])
		}
	}
	if len(dirs) == 0 {
		t.Fatal("got no module in go.work: this test does not look where it should")
	}
	return dirs
}

// goChanges returns the incompatible changes of the module in dir between two source trees.
func goChanges(t *testing.T, old, later, dir string) (changes []goChange) {
	succeeds(t, exec.Command("make", "-C", "../..", ".bin/apidiff"))
	program, err := filepath.Abs("../../.bin/apidiff")
	if err != nil {
		t.Fatal(err)
	}
	apidiff := func(source string, args ...string) string {
		cmd := exec.Command(program, slices.Concat([]string{"-m"}, args, []string{path.Join(module, dir)})...)
		cmd.Dir = filepath.Join(source, dir)
		if dir == "." { // in the workspace, the root's path would also match the packages of all other modules
			cmd.Env = append(cmd.Environ(), "GOWORK=off")
		}
		return succeeds(t, cmd)
	}
	api := write(t, "")
	apidiff(old, "-w", api)

	ofPackage := regexp.MustCompile(`^- package ` + regexp.QuoteMeta(module) + `/(\S+): (.*)`)
	ofName := regexp.MustCompile(`^- (?:\./([\w/]+)\.)?(.+?): (.*)`)
	for line := range strings.Lines(apidiff(later, "-incompatible", api)) {
		if m := ofPackage.FindStringSubmatch(line); m != nil {
			changes = append(changes, goChange{dir: m[1], how: m[2]})
		} else if m := ofName.FindStringSubmatch(line); m != nil {
			name, _, _ := strings.Cut(strings.NewReplacer("(*", "", ")", "").Replace(m[2]), ",")
			changes = append(changes, goChange{path.Join(dir, m[1]), name, m[3]})
		} else if !strings.HasPrefix(line, "Ignoring internal package") {
			t.Errorf("apidiff in %s: %s", dir, line)
		}
	}
	return changes
}

// go get can raise the root module alone. A released module must then fail to compile if the
// internal contract has changed, and otherwise keep compiling.
func TestReleasedModulesCompileOnlyWithTheirContract(t *testing.T) {
	last := lastRelease(t)
	contract := func(source string) string {
		text, _ := os.ReadFile(filepath.Join(source, "internal/lockstep/lockstep.go")) // a missing file is another contract
		return string(regexp.MustCompile(`(?m)^const \w+`).Find(text))
	}
	changed := contract(last.source) != contract("../..")
	for _, dir := range libraries(t, last) {
		if _, err := os.Stat(filepath.Join("../..", dir, "lockstep.go")); err != nil {
			continue // the module imports no internal package
		}
		replace := map[string]string{}
		current, _ := filepath.Glob(filepath.Join("../..", dir, "*.go"))
		for _, name := range current {
			replace[filepath.Join(dir, filepath.Base(name))] = ""
		}
		released, _ := filepath.Glob(filepath.Join(last.source, dir, "*.go"))
		for _, name := range released {
			replace[filepath.Join(dir, filepath.Base(name))] = name
		}
		overlay, _ := json.Marshal(map[string]any{"Replace": replace})
		out, err := exec.Command("go", "-C", "../..", "build", "-overlay", write(t, string(overlay)), dir).CombinedOutput()
		switch {
		case changed && err == nil:
			t.Errorf("%s of the last release compiles, although the contract has changed", dir)
		case !changed && err != nil:
			t.Errorf("%s of the last release does not compile: rename the constant of internal/lockstep\n%s", dir, out)
		case changed && !regexp.MustCompile(`undefined: |/internal/`).Match(out):
			t.Errorf("%s: got %s, want an error about an internal name", dir, out)
		}
	}
}

// succeeds runs cmd, and returns its output. The test ends if cmd fails.
func succeeds(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return string(out)
}

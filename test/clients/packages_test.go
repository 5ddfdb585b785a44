package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"testing"

	"github.com/pawlock/pawl/internal/testserver"
)

// A project is a folder outside the checkout, in which a user has installed a package.
type project struct {
	once sync.Once
	err  error
}

var pythonProject, nodeProject project

// install runs script once beside a copy of clients/NAME, removes the copy, and returns the folder.
func (p *project) install(t *testing.T, name, script string, env ...string) string {
	t.Helper()
	dir := filepath.Join(filepath.Dir(pawl), name)
	p.once.Do(func() {
		cmd := exec.Command("bash", "-ec", `mkdir -p "$1/pawl"
			tar -C ../.. -c --exclude={node_modules,dist,build} "clients/$0" | tar -C "$1/pawl" -x
			cd "$1"
			`+script+`
			mv pawl/clients/"$0"/test*/* .
			rm -r pawl`, name, dir)
		cmd.Env = append(os.Environ(), env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			p.err = fmt.Errorf("install clients/%s: %w\n%s", name, err, out)
		}
	})
	if p.err != nil {
		t.Fatal(p.err)
	}
	return dir
}

// python returns a command of a Python that has the wheel.
func python(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	const venv = `"$PYTHON" -m venv --without-pip --system-site-packages venv; . venv/bin/activate; `
	dir := pythonProject.install(t, "python", venv+blocks(t, "clients.md", "sh", "python3")[0],
		"PYTHON="+testserver.Conda(t, "python", "python"), "PIP_NO_INDEX=1",
		"PIP_NO_BUILD_ISOLATION=0") // 0 turns the isolation off, so pip takes the setuptools that is there
	cmd := exec.CommandContext(t.Context(), filepath.Join(dir, "venv/bin/python"), args...)
	cmd.Dir = dir
	return cmd
}

// node returns a command of a Node that has the file of npm pack.
func node(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	testserver.Require(t, "node", "node", "npm")
	cmd := exec.CommandContext(t.Context(), "node", args...)
	cmd.Dir = nodeProject.install(t, "node", "echo {} >package.json; "+blocks(t, "clients.md", "sh", "(cd")[0],
		"npm_config_prefer_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false")
	return cmd
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

func TestThePythonPackage(t *testing.T) {
	t.Parallel()
	output(t, python(t, "-c", `from importlib.resources import files; assert (files("pawlock") / "py.typed").is_file()`))
	cmd := python(t, "-m", "unittest")
	cmd.Env = append(os.Environ(), "PAWL_TEST_SERVER="+start(t, startOnRedis(t)).URL)
	if out := output(t, cmd); !regexp.MustCompile(`Ran [1-9].*\n\nOK\n`).MatchString(out) {
		t.Errorf("got %s, want that all tests ran", out)
	}
}

func TestTheNodePackage(t *testing.T) {
	t.Parallel()
	cmd := node(t, "client.test.mjs")
	output(t, cmd)
	if _, err := os.Stat(filepath.Join(cmd.Dir, "node_modules/pawlock/dist/index.d.ts")); err != nil {
		t.Error(err)
	}
}

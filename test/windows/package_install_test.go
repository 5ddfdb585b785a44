//go:build windows

package windows

import (
	"crypto/rand"
	"embed"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

//go:embed testdata/package_*
var packageScripts embed.FS

// An installation is a project outside the checkout that has one of the packages.
type installation struct {
	dir     string
	app     []string // runs a scenario of testdata/package_app.*
	command string   // the pawl command that the package manager has created
	bundled string   // the package's pawl.exe
}

func installWithPip(t *testing.T) installation {
	python, wheel := pythonExe(t), packageFile(t, "pawlock-*-win_amd64.whl")
	dir := newProject(t, "package_app.py")
	inVenv := filepath.Join(dir, `venv\Scripts\python.exe`)
	startDialogue(t, dir, nil, python, "-m", "venv", "--without-pip", "--system-site-packages", "venv").wantExit(0)
	startDialogue(t, dir, nil, inVenv, "-m", "pip", "install", "--no-index", "--ignore-installed", "--disable-pip-version-check", wheel).wantExit(0)
	return installation{
		dir:     dir,
		app:     []string{inVenv, "-u", "-W", "error", "package_app.py"},
		command: filepath.Join(dir, `venv\Scripts\pawl.exe`),
		bundled: filepath.Join(dir, `venv\Lib\site-packages\pawlock\bin\pawl.exe`),
	}
}

func installWithNpm(t *testing.T) installation {
	node, client, program := nodeExe(t), packageFile(t, "pawlock-[0-9]*.tgz"), packageFile(t, "pawlock-win32-x64-*.tgz")
	dir := newProject(t, "package_app.mjs")
	if err := os.WriteFile(filepath.Join(dir, "package.json"), []byte("{}"), 0o666); err != nil {
		t.Fatal(err)
	}
	npm := filepath.Join(filepath.Dir(node), `node_modules\npm\bin\npm-cli.js`)
	startDialogue(t, dir, nil, node, npm, "install", "--offline", "--no-audit", "--no-update-notifier", "--cache=cache", client, program).wantExit(0)
	return installation{
		dir:     dir,
		app:     []string{node, "package_app.mjs"},
		command: filepath.Join(dir, `node_modules\.bin\pawl.cmd`),
		bundled: filepath.Join(dir, `node_modules\pawlock-win32-x64\pawl.exe`),
	}
}

func packageFile(t *testing.T, pattern string) string {
	t.Helper()
	dir, err := filepath.Abs(packagesDir(t))
	files, _ := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(files) != 1 {
		t.Fatalf("got %q and %v, want one file %s", files, err, pattern)
	}
	return files[0]
}

func newProject(t *testing.T, script string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "café project")
	text, err := packageScripts.ReadFile("testdata/" + script)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, script), text, 0o666); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // A server that still runs keeps its working directory.
		polltest.UntilNil(t, "the removal of the project", func() error { return os.RemoveAll(dir) })
	})
	return dir
}

// A packageApp is a running scenario.
type packageApp struct {
	*dialogue
	key string
	pid uint32 // of the interpreter, which a virtual environment starts through a launcher
}

func onRedis(t *testing.T) string { return "PAWL_URL=" + redisURL(t) }

// start runs a scenario, on a store in memory unless env names another.
func (in installation) start(t *testing.T, scenario string, env ...string) packageApp {
	t.Helper()
	key := "package/" + rand.Text()
	d := startDialogue(t, in.dir, append([]string{"PAWL_URL=mem://"}, env...), slices.Concat(in.app, []string{scenario, key})...)
	return packageApp{d, key, d.awaitPid()}
}

func (d *dialogue) awaitPid() uint32 {
	d.t.Helper()
	pid, err := strconv.ParseUint(d.await("pid"), 10, 32)
	if err != nil {
		d.t.Fatal(err)
	}
	return uint32(pid)
}

// cli runs pawl.exe on the application's Redis server.
func (a packageApp) cli(code uint32, args ...string) string {
	a.t.Helper()
	return startDialogue(a.t, "", []string{onRedis(a.t)}, append([]string{pawlExe}, args...)...).wantExit(code)
}

// finish waits for a line, and for an exit without errors or warnings.
func (a packageApp) finish(line string) {
	a.t.Helper()
	a.await(line)
	if got := a.wantExit(0); strings.Contains(got, "Warning") || strings.Contains(got, "Traceback") {
		a.t.Error("got a warning, want none")
	}
}

// pressCtrlC sends Ctrl-C to all processes on the console of pid.
func (d *dialogue) pressCtrlC(pid uint32) {
	d.t.Helper()
	script, err := packageScripts.ReadFile("testdata/package_ctrl_c.py")
	if err != nil {
		d.t.Fatal(err)
	}
	startDialogue(d.t, "", nil, pythonExe(d.t), "-c", string(script), strconv.Itoa(int(pid))).wantExit(0)
}

// allowCtrlC turns Ctrl-C on. A CI runner may have turned it off, and child processes inherit that.
func allowCtrlC(t *testing.T) {
	t.Helper()
	if ok, _, err := syscall.NewLazyDLL("kernel32.dll").NewProc("SetConsoleCtrlHandler").Call(0, 0); ok == 0 {
		t.Fatal(err)
	}
}

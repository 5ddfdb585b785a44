//go:build windows

package windows

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// pawlExe is the absolute path of pawl.exe.
var pawlExe = os.Getenv("TESTED_PAWL")

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == childFlag {
		os.Exit(runChild(os.Args[2], os.Args[3:]))
	}
	startDesktop()
	if pawlExe != "" {
		os.Exit(m.Run())
	}
	code, err := buildAndRun(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

// startDesktop gives Wine the desktop that Windows always has. Otherwise the first console host that
// needs a window starts explorer.exe, which then belongs to the job of a tested command.
func startDesktop() { _, _, _ = syscall.NewLazyDLL("user32.dll").NewProc("GetDesktopWindow").Call() }

func buildAndRun(m *testing.M) (int, error) {
	dir, err := os.MkdirTemp("", "pawl")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	pawlExe = filepath.Join(dir, "pawl.exe")
	if out, err := exec.Command("go", "build", "-o", pawlExe, "../../cmd/pawl").CombinedOutput(); err != nil {
		return 1, fmt.Errorf("building pawl.exe: %w\n%s", err, out)
	}
	// A test may start this binary again, which must not build another pawl.exe.
	if err := os.Setenv("TESTED_PAWL", pawlExe); err != nil {
		return 1, err
	}
	return m.Run(), nil
}

// redisURL returns the URL of the Redis server that all tests share.
func redisURL(t testing.TB) string {
	t.Helper()
	return requiredVariable(t, "redis", "TESTED_REDIS")
}

// packagesDir returns the directory with the wheels and the npm packages.
func packagesDir(t testing.TB) string {
	t.Helper()
	return requiredVariable(t, "packages", "TESTED_DIST")
}

func pythonExe(t testing.TB) string {
	t.Helper()
	return requiredProgram(t, "python")
}

func nodeExe(t testing.TB) string {
	t.Helper()
	return requiredProgram(t, "node")
}

func requiredVariable(t testing.TB, name, variable string) string {
	t.Helper()
	value := os.Getenv(variable)
	if value == "" {
		testserver.Miss(t, name, variable+" is not set")
	}
	return value
}

// requiredProgram also runs the program, because Windows has a python.exe that only opens its app store.
func requiredProgram(t testing.TB, name string) string {
	t.Helper()
	cmd := exec.Command(name+".exe", "--version")
	if _, err := cmd.Output(); err != nil {
		testserver.Miss(t, name, name+".exe does not run: "+err.Error())
	}
	return cmd.Path
}

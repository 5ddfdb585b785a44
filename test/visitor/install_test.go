package visitor_test

import (
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

const root = "github.com/pawlock/pawl"

// Go compiles pawl anew for each version that a test publishes. Optimizing it would double that time.
const unoptimized = distFlags + " '-gcflags=" + root + "/...=-N -l -dwarf=false'"

// publish commits the files of repo to the branch main, and runs make pin. It returns the environment
// of a user whose module cache does not contain pawl yet.
func publish(t *testing.T, repo string) []string {
	goenv := func(name string) string { return strings.TrimSpace(run(t, repo, nil, "go", "env", name)) }
	gopath := t.TempDir()
	env := []string{
		"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.com", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.com",
		"HOME=" + t.TempDir(), "GOPATH=" + gopath, "GOBIN=",
		// The scratch versions must stay out of the real module cache, which serves as a proxy.
		"GOMODCACHE=" + moduleCache(t, goenv("GOMODCACHE")), "GOPROXY=file://" + goenv("GOMODCACHE") + "/cache/download," + goenv("GOPROXY"), "GOSUMDB=off",
	}
	// Go fetches the repository many times, and git would compress it for each fetch.
	run(t, repo, env, "sh", "-ec", `git init -q -b main; git config core.compression 0; git config pack.window 0
		git add -A; git commit -qm scratch; make pin`)
	return env
}

// moduleCache returns a new module cache without pawl. It has links to the other modules of the
// cache from, so that Go need not unpack them again.
func moduleCache(t *testing.T, from string) string {
	cache := t.TempDir()
	run(t, from, nil, "sh", "-ec", `mkdir -p "$0/github.com" "$0/cache/download/github.com"
		for dir in *.* github.com/*; do
			case $dir in github.com | github.com/pawlock) continue ;; esac
			[ -d "cache/download/$dir" ] || continue
			ln -s "$PWD/$dir" "$0/$dir"
			ln -s "$PWD/cache/download/$dir" "$0/cache/download/$dir"
		done`, cache)
	return cache
}

// followInstall runs the go get commands in install.md. The last block makes the settings permanent.
func followInstall(t *testing.T, repo string, env []string) {
	_, section, _ := strings.Cut(read(t, repo, "docs/start/install.md"), "## With Go\n")
	section, _, _ = strings.Cut(section, "\n## ")
	steps := blocks(section)
	if len(steps) != 3 {
		t.Fatalf("got %d blocks of commands, want the variables, go get, and the lasting settings", len(steps))
	}
	run(t, repo, env, "bash", "-ec", steps[0].text+`cd "$0"; go mod init example.com/hello`+"\n"+steps[1].text+`"$GOPATH"/bin/pawl version`, t.TempDir())
	run(t, repo, env, "bash", "-ec", steps[2].text)
}

// getEveryLibrary imports each public module from a new module, outside the clone's workspace. It
// relies on followInstall, which has told git where to find pawl.
func getEveryLibrary(t *testing.T, repo string, env []string) {
	libraries := strings.Fields(run(t, repo, env, ".ci/modules", "libraries"))
	if len(libraries) < 13 {
		t.Errorf("got the libraries %q: this test does not look where it should", libraries)
	}
	for _, dir := range libraries {
		get(t, env, path.Join(root, dir), "main")
	}
}

// get builds a new module that imports module at version, and returns the resulting go.mod.
func get(t *testing.T, env []string, module, version string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "hello.go"), []byte("package hello\n\nimport _ \""+module+"\"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	return run(t, dir, env, "sh", "-ec", `go mod init example.com/hello; go get "$0"; go mod tidy; go build; cat go.mod`, module+"@"+version)
}

func installARelease(t *testing.T, repo string, env []string) {
	const version = "v1.999.0"
	run(t, repo, env, "make", "pin", "VERSION="+version)
	if got := get(t, env, root+"/redis/goredis", version); !strings.Contains(got, root+" "+version) {
		t.Errorf("got a go.mod without the root at %s:\n%s", version, got)
	}
	got := run(t, t.TempDir(), env, "sh", "-ec", `go install "$0"; "$GOPATH"/bin/pawl version`, root+"/cmd/pawl@latest")
	if !strings.Contains(got, "build "+version+")") {
		t.Errorf("got %q, want the version %s", got, version)
	}
}

func staysClean(t *testing.T, repo string) {
	if got := run(t, repo, nil, "sh", "-ec", "go doc -all . >/dev/null; go list -m all >/dev/null; go mod tidy; git status --porcelain"); got != "" {
		t.Errorf("got changes in the clone, want none:\n%s", got)
	}
}

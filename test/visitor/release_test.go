package visitor_test

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestAModuleWithoutALicenceFailsTheBuild(t *testing.T) {
	repo := t.TempDir()
	for _, name := range []string{".ci/build", ".ci/notices", "serve/dashboard/static/assets/preact.LICENSE.txt"} {
		if err := copyFile(filepath.Join(repo, name), filepath.Join("../..", name)); err != nil {
			t.Fatal(err)
		}
	}
	env := []string{"VERSION=v1.0.0", "GOPROXY=off"}
	run(t, repo, env, "bash", "-ec", `mkdir -p cmd/pawl sys lib/{linked,unlinked}
		go mod init example.com/program
		for module in golang.org/x/sys example.com/lib; do
			go -C "${module##*/}" mod init $module
			go mod edit -require=$module@v1.0.0 -replace="$module=./${module##*/}"
		done
		echo 'package main; import _ "example.com/lib/linked"; func main() {}' >cmd/pawl/main.go
		echo 'package linked' >lib/linked/linked.go
		echo 'package lib' >lib/license.go
		for file in sys/LICENSE lib/NOTICE lib/{linked,unlinked}/LICENSE; do echo "the text of $file" >$file; done`)

	build := exec.CommandContext(t.Context(), ".ci/build", "out")
	build.Dir, build.Env = repo, append(environ(t), env...)
	if out, err := build.CombinedOutput(); err == nil || !strings.Contains(string(out), "example.com/lib@v1.0.0 has no licence file") {
		t.Errorf("got %v and %q, want a failure that names the module", err, out)
	}
	if _, err := os.Stat(filepath.Join(repo, "out/pawl")); err == nil {
		t.Error("got a program from the failed build, want none")
	}

	run(t, repo, env, "bash", "-ec", `echo "the text of lib/License.md" >lib/License.md; .ci/build out`)
	notices := read(t, repo, "out/THIRD-PARTY-NOTICES")
	for file, want := range map[string]bool{
		"sys/LICENSE": true, "lib/License.md": true, "lib/NOTICE": true, "lib/linked/LICENSE": true, "lib/unlinked/LICENSE": false,
	} {
		if got := strings.Contains(notices, "the text of "+file); got != want {
			t.Errorf("the notices contain %s: got %t, want %t", file, got, want)
		}
	}
}

func TestPublishedModulesInstall(t *testing.T) {
	testserver.SkipInGate(t)
	repo := clone(t)
	env := append(publish(t, repo), unoptimized)
	followInstall(t, repo, env)
	t.Run("libraries", func(t *testing.T) { getEveryLibrary(t, repo, env) })
	t.Run("release", func(t *testing.T) { installARelease(t, repo, env) })
	t.Run("clean", func(t *testing.T) { staysClean(t, repo) })
}

func TestRenameLeavesNothingOfTheOldOwner(t *testing.T) {
	testserver.SkipInGate(t)
	repo := clone(t)
	env := publish(t, repo)
	sh := func(script string, args ...string) string {
		t.Helper()
		return strings.TrimSpace(run(t, repo, env, "bash", append([]string{"-ec", script}, args...)...))
	}
	old, release := path.Base(path.Dir(root)), sh("git rev-parse HEAD")
	owner := "not-" + old
	renamed := "github.com/" + owner + "/pawl"
	sh(`.ci/rename "$0"`, owner)

	if got := sh(`git grep -nE "github.{1,3}com[^[:alnum:]]{1,3}$0|[^-]$0.?/pawl\b" || [ $? = 1 ]`, old); got != "" {
		t.Errorf("got the old owner in:\n%s", got)
	}
	if got := sh(`git status --porcelain; git ls-files -z '*.go' ':!*/testdata/*' | xargs -0 gofmt -l`); got != "" {
		t.Errorf("got files that are not committed or not formatted:\n%s", got)
	}
	if got := sh(`.ci/modules pinned; go list -deps ./cmd/pawl`); !strings.HasSuffix(got, "\n"+renamed+"/cmd/pawl") {
		t.Errorf("got the packages %s, want those of %s", got, renamed)
	}
	if got := sh(`.ci/released -source "$0"; go -C ".bin/released/$0/src" list .`, release); got != renamed {
		t.Errorf("got the module %s in an earlier release, want %s", got, renamed)
	}
}

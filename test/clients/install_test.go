package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// dist returns a folder as make dist leaves it: the one in TESTED_DIST, or else one in which a
// word stands for the program of each other system. The tests share it, and must not change it.
func dist(t *testing.T) string {
	if dir := os.Getenv("TESTED_DIST"); dir != "" {
		return dir
	}
	return testserver.Shared(t, "dist", buildDist)
}

func buildDist(t testing.TB) string {
	dir, err := os.MkdirTemp(filepath.Dir(pawl), "dist")
	if err != nil {
		t.Fatal(err)
	}
	output(t, exec.Command("bash", "-ec", `notices=$(../../.ci/notices)
		for name in pawl_test_{linux,darwin}_{amd64,arm64}; do
			mkdir "$0/$name"
			echo "$notices" >"$0/$name/THIRD-PARTY-NOTICES"
			if [ $name = "pawl_test_$1" ]; then cp "$2" "$0/$name"; else echo $name >"$0/$name/pawl"; fi
			tar -C "$0" -c $name | gzip -1 >"$0/$name.tar.gz"
			rm -r "$0/$name"
		done
		../../.ci/pack "$0"`, dir, runtime.GOOS+"_"+runtime.GOARCH, pawl))
	return dir
}

// The tool wheel checks each file against its checksum when it unpacks.
func TestOurWheelIsWhatSetuptoolsMakes(t *testing.T) {
	t.Parallel()
	output(t, exec.Command("bash", "-ec", `tar -C ../../clients -c --exclude=build python | tar -C "$0" -x; cd "$0"; mkdir ours theirs
		"$1" -I -S python/make_wheel.py ours
		"$1" -m pip wheel --no-index --no-build-isolation --wheel-dir theirs ./python
		for dir in ours theirs; do "$1" -m wheel unpack --dest $dir $dir/*.whl; done
		diff -r -x '*.whl' -x RECORD -I ^Generator: -I ^Metadata-Version: -I ^Dynamic: -I '^$' ours theirs`,
		t.TempDir(), testserver.Conda(t, "python", "python")))
}

// A new user has neither Go nor pawl in PATH, and no registry has the packages.
func TestTheFirstPages(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "node", "node", "npm", "python3")
	built, tools := dist(t), t.TempDir()
	otherWheel, otherOS, otherCPU := "macosx_14_0_arm64", "darwin", "arm64"
	if testserver.InGate(t) && os.Getenv("TESTED_DIST") != "" { // the gate builds nothing for macOS
		otherWheel, otherOS, otherCPU = "win_amd64", "win32", "x64"
	}
	// Debian's npm runs only on Debian's Node, and is too old to install for another system.
	for _, tool := range []string{"mkdir", "cp", "mv", "rm", "ln", "grep", "uname", testserver.Conda(t, "node-newest", "npm"), testserver.Conda(t, "node-newest", "node")} {
		path, err := exec.LookPath(tool)
		must(t, err)
		must(t, os.Symlink(path, filepath.Join(tools, filepath.Base(tool))))
	}
	for page, tt := range map[string]struct{ lang, install, comment, first, before, after, passed string }{
		"python": {"python", "python3", "# ", "update.py", `"$PYTHON" -m venv --without-pip --system-site-packages venv; python3() { venv/bin/python "$@"; }`, `
			python3 update.py; python3 -m unittest; venv/bin/pawl version
			python3 -m pip freeze | grep "^pawlock @ file:.*/vendor/"
			for system in ` + otherWheel + ` musllinux_1_1_x86_64; do
				python3 -m pip download --no-index --find-links ../pawl/dist --no-deps --platform $system pawlock | grep "Saved.*${system%%_*}"
			done`, "Ran 3 tests"},
		// The lock file is made for another system, and used in a copy of the application.
		"node": {"js", "mkdir", "// ", "update.mjs", "echo {} >package.json; export npm_config_os=" + otherOS + " npm_config_cpu=" + otherCPU, `
			[ "$(echo node_modules/pawlock-*)" = node_modules/pawlock-` + otherOS + "-" + otherCPU + ` ]
			unset npm_config_os npm_config_cpu
			mkdir ../copy; mv vendor package*.json *.mjs ../copy; cd ../copy; rm -r ../app ../.npm
			npm ci --ignore-scripts
			node update.mjs; node --test billing.test.mjs; node_modules/.bin/pawl version`, "pass 3"},
	} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			page, home := "start/"+page+".md", t.TempDir()
			cmd := exec.Command("bash", "-exc", `mkdir ../pawl; ln -s "$0" ../pawl/dist; `+tt.before+"\n"+blocks(t, page, "sh", tt.install)[0]+tt.after, built)
			cmd.Dir = filepath.Join(home, "app")
			cmd.Env = []string{"PATH=" + tools, "HOME=" + home, "PYTHON=" + testserver.Conda(t, "python-orms", "python"),
				"PIP_NO_INDEX=1", "npm_config_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false"}
			first := blocks(t, page, tt.lang, "import")[0]
			if tt.lang == "js" { // This install is for a URL.
				first = change(t, first, `import Redis from "ioredis";`, "", "new Redis(", "(", "redis.disconnect();", "")
			}
			save(t, cmd.Dir, tt.comment+tt.first+"\n"+change(t, first, documented, startOnRedis(t)))
			for _, code := range blocks(t, page, tt.lang, tt.comment) {
				save(t, cmd.Dir, code)
			}
			if out := output(t, cmd); !strings.Contains(out, "updating with token") || !strings.Contains(out, tt.passed) {
				t.Errorf("got %s, want an update and %q", out, tt.passed)
			}
		})
	}
}

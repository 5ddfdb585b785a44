package clients

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// documentedRepository is the git URL of the samples.
const documentedRepository = "https://git.example.com/pawl.git"

func TestTheRootManifestMatchesTheNodePackage(t *testing.T) {
	t.Parallel()
	type manifest struct {
		Name, Version, License, Type, Types, Main string
		Files                                     []string
		Exports                                   json.RawMessage // The order of its conditions matters.
		Engines, Dependencies, DevDependencies    map[string]string
	}
	read := func(path string) (m manifest) {
		text, err := os.ReadFile(path)
		must(t, err)
		must(t, json.Unmarshal([]byte(strings.ReplaceAll(string(text), "clients/node/", "")), &m))
		return m
	}
	got, want := read("../../package.json"), read("../../clients/node/package.json")
	want.DevDependencies = map[string]string{"@types/node": want.DevDependencies["@types/node"], "typescript": want.DevDependencies["typescript"]}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %s in package.json, want %s", got, want)
	}
}

// gitRepository returns the URL of a repository with the files of the checkout that an install reads.
// npm runs the script "prepare" twice in its clone, so this copy of the script skips the second build.
func gitRepository(t *testing.T) string {
	testserver.Require(t, "git", "git")
	dir := t.TempDir()
	output(t, exec.Command("bash", "-ec", `tar -C ../.. -c --exclude={node_modules,dist,build} .gitignore package.json LICENSE clients | tar -C "$0" -x
		cd "$0"
		manifest=$(sed 's|"prepare": "|&test -d clients/node/dist \&\& exit; |' package.json)
		echo "$manifest" >package.json
		export GIT_CONFIG_GLOBAL=/dev/null
		git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm test`, dir))
	return "file://" + dir
}

func TestNpmInstallsFromAGitURL(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "node", "node", "npm")
	app, install := t.TempDir(), change(t, blocks(t, "reference/node.md", "sh", "npm install git")[0], documentedRepository, gitRepository(t))
	inApp := func(name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir, cmd.Env = app, append(os.Environ(), "npm_config_prefer_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false")
		return cmd
	}
	output(t, inApp("bash", "-ec", "echo {} >package.json; "+install))
	if installed, _ := filepath.Glob(filepath.Join(app, "node_modules/[^.]*")); len(installed) != 1 {
		t.Errorf("got the packages %v, want only pawlock", installed)
	}

	const use = `; new MemoryClient().mutex("k").run(({ token }) => console.log(typeof token));`
	save(t, app, "// import.mjs\n"+`import { MemoryClient } from "pawlock"`+use)
	save(t, app, "// require.cjs\n"+`const { MemoryClient } = require("pawlock")`+use)
	save(t, app, "// typed.mts\n"+`import { MemoryClient } from "pawlock"`+use+"\n// @ts-expect-error: the types are found\nif (false) new MemoryClient().mutex(1);")
	output(t, inApp("node", npmPackage(t, "clients-users", "typescript/bin/tsc"), "--strict", "--target", "es2022", "--module", "node16", "--skipDefaultLibCheck",
		"--typeRoots", npmPackage(t, "clients", "@types"), "--types", "node", "typed.mts"))
	bundle := filepath.Join(t.TempDir(), "bundle.mjs")
	output(t, inApp("node", npmPackage(t, "clients-users", "esbuild/bin/esbuild"), "--bundle", "--platform=node", "--format=esm", "--outfile="+bundle, "import.mjs"))
	for _, file := range []string{"import.mjs", "require.cjs", "typed.mjs", bundle} {
		if got := output(t, withoutBinary(inApp("node", file))); got != "bigint\n" {
			t.Errorf("%s: got %q, want a token", file, got)
		}
	}

	installProgram(t, app)
	output(t, withoutBinary(inApp("node", "-e", `new (require("pawlock").Client)("mem://").mutex("k").run(() => {})`)))
}

// New major versions of npm block more by default. The settings are those of a hardened production build.
func TestTheNewestNpmRunsTheFirstInstallCommands(t *testing.T) {
	t.Parallel()
	testserver.SkipInGate(t)
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", `npm install --prefix newest npm@latest
		PATH=$PWD/newest/node_modules/.bin:$PATH
		npm --version
		git clone -q "$0" pawl; mkdir app; cd app; echo {} >package.json
		export npm_config_prefer_offline=true npm_config_ignore_scripts=true NODE_ENV=production
		`+blocks(t, "start/node.md", "sh", "")[0]+`
		rm -rf ../pawl; npm ci
		node -e 'new (require("pawlock").MemoryClient)().mutex("k").run(() => console.log("locked"))'`, gitRepository(t))
	path := filepath.Dir(testserver.Conda(t, "node-newest", "node")) + ":" + os.Getenv("PATH")
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "PATH="+path, "npm_config_audit=false", "npm_config_update_notifier=false")
	out := output(t, cmd)
	t.Log(out)
	if !strings.HasSuffix(out, "\nlocked\n") {
		t.Error("the installed package did not lock")
	}
}

func TestPipInstallsFromAGitURL(t *testing.T) {
	t.Parallel()
	install := change(t, blocks(t, "reference/python.md", "sh", `python3 -m pip install "git`)[0], documentedRepository, gitRepository(t))
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", `"$0" -m venv --without-pip --system-site-packages venv; . venv/bin/activate
		`+install+`python3 -c 'import pawlock
with pawlock.Client("mem://").mutex("k") as lease: print("updating with token", lease.token, pawlock.__file__)'`, testserver.Conda(t, "python", "python"))
	// 0 turns the isolation off, so pip takes the setuptools that is there.
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "PIP_NO_INDEX=1", "PIP_NO_BUILD_ISOLATION=0")
	if out := output(t, cmd); !strings.Contains(out, "updating with token") || !strings.Contains(out, "/venv/lib/") {
		t.Errorf("got %s, want an update by the installed package", out)
	}
}

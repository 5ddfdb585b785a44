package clients

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var nextJS = flag.String("nextjs", "", "the version of Next.js to install and test")

// withFiles returns cmd with a limit of open files, and one of time. Node would raise a soft limit.
func withFiles(t testing.TB, files int, cmd *exec.Cmd) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 2*hung)
	t.Cleanup(cancel)
	limited := exec.CommandContext(ctx, "sh", "-c", `ulimit -n $0 && exec "$@"`, fmt.Sprint(files), cmd.Path)
	limited.Args = append(limited.Args, cmd.Args[1:]...)
	limited.Dir, limited.Env, limited.WaitDelay = cmd.Dir, cmd.Env, time.Minute
	return limited
}

func TestNodeBearsACrowd(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	store := startOnRedis(t)
	for kind, tasks := range map[string]string{
		"one-key": "500", "tries": "2000", "clients": "300", "multis": "150",
		"one-key-timed": "500", "hot-keys-timed": "500", "renewals": "500",
	} {
		t.Run(kind, func(t *testing.T) { output(t, withFiles(t, 256, node(t, "crowd.mjs", store, kind, tasks))) })
	}
}

func TestNodeWarnsOfAnOutageAndKeepsWaiting(t *testing.T) {
	t.Parallel()
	redis := testserver.StartRedis(t, testserver.RedisOptions{})
	redis.Do("ACL", "SETUSER", "ann", "on", ">hunter2", "~*", "&*", "+@all")
	waiter := startScript(t, nodeModule(t, fmt.Sprintf(`import { Client } from "pawlock";
		const lock = new Client("redis://ann:hunter2@%s").mutex("k");
		await lock.run(() => {});
		console.log("connected");
		for await (const _ of process.stdin) break;
		await lock.run(() => {});`, redis.Addr)))
	waiter.await("connected")
	redis.Stop()
	waiter.proceed()
	waiter.await("PawlWarning: still waiting for redis://" + redis.Addr)
	redis.Continue()
	waiter.succeeds()
	if got := waiter.out.String(); strings.Contains(got, "hunter2") {
		t.Errorf("got %s, want no password", got)
	}
}

// These samples need only the plain package and ioredis.
func TestTheFirstSamplesForNode(t *testing.T) {
	t.Parallel()
	store := startOnRedis(t)
	for _, page := range []string{"start/node.md", "../clients/node/README.md"} {
		code := change(t, blocks(t, page, "js", "import")[0], documented, store)
		if got := output(t, besideIORedis(t, code)); !strings.HasPrefix(got, "updating with token ") {
			t.Errorf("%s: got %q, want the update", page, got)
		}
	}
}

func TestTheUnitTestsOfTheStartPageNeedNoBinary(t *testing.T) {
	t.Parallel()
	cmd := newest(t, besideIORedis(t, ""))
	cmd.Args = []string{"node", "--test", "billing.test.mjs"}
	for _, code := range blocks(t, "start/node.md", "js", "// ") {
		save(t, cmd.Dir, code)
	}
	if out := output(t, cmd); !strings.Contains(out, "pass 3") {
		t.Errorf("got %s, want that three tests pass", out)
	}
}

// besideIORedis returns a command that runs code in a project with the plain package and ioredis, and without the binary.
func besideIORedis(t *testing.T, code string) *exec.Cmd {
	cmd, modules := onLibrary(t, "ioredis", nodeModule(t, code)), filepath.Join(t.TempDir(), "node_modules")
	must(t, os.Mkdir(modules, 0o700))
	must(t, os.Symlink(filepath.Join(cmd.Dir, "node_modules/pawlock"), filepath.Join(modules, "pawlock")))
	must(t, os.Symlink(npmPackage(t, "clients-users", "ioredis"), filepath.Join(modules, "ioredis")))
	cmd.Dir = filepath.Dir(modules)
	return cmd
}

// BenchmarkCrowdsInNode measures the time and the peak memory of a process that may open 256 files.
func BenchmarkCrowdsInNode(b *testing.B) {
	store := "redis://" + testserver.StartRedis(b, testserver.RedisOptions{}).Addr
	for _, name := range []string{"one-key/1000", "one-key/10000", "one-key-timed/10000", "hot-keys-timed/10000", "tries/1000", "tries/2000", "in-a-row/10000"} {
		kind, tasks, _ := strings.Cut(name, "/")
		b.Run(name+"/url", func(b *testing.B) {
			measureNode(b, func() *exec.Cmd { return node(b, "crowd.mjs", store, kind, tasks) })
		})
		b.Run(name+"/ioredis", func(b *testing.B) {
			measureNode(b, func() *exec.Cmd { return onLibrary(b, "ioredis", node(b, "crowd.mjs", store, kind, tasks)) })
		})
	}
}

// measureNode reports the mean of the seconds that a script prints, and the most of its megabytes.
func measureNode(b *testing.B, command func() *exec.Cmd) {
	var seconds, peak float64
	for b.Loop() {
		var s, mb float64
		out := output(b, withFiles(b, 256, command()))
		if _, err := fmt.Sscanf(out, "%f s %f MB", &s, &mb); err != nil {
			b.Fatalf("got %s, want figures", out)
		}
		seconds, peak = seconds+s, max(peak, mb)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(seconds/float64(b.N), "s")
	b.ReportMetric(peak, "MB")
}

// bun lets Bun run cmd.
func bun(t testing.TB, cmd *exec.Cmd) *exec.Cmd {
	cmd.Path, cmd.Env = testserver.Conda(t, "bun", "bun"), append(cmd.Environ(), "DO_NOT_TRACK=1")
	cmd.Args[0] = "bun"
	return cmd
}

// Bun sends only 256 requests at once. The process must also end by itself, beside its private server.
func TestBun(t *testing.T) {
	t.Parallel()
	const code = `import { Client, MemoryClient } from "pawlock";
		const client = new MemoryClient({ program: "pawl" }), lock = (key) => client.mutex(String(key), { ttlMs: 3_600_000 });
		const held = await lock("k").acquire({ autoRenew: false });
		await held.renew();
		await client.lose("k");
		await client.occupy("k");
		console.log(held.signal.aborted, await lock("k").acquire({ waitMs: 1 }).catch((error) => error.name));
		for (let i = 0; i < 300; i++) await lock(i).acquire().then(() => void lock(i).acquire().catch(() => {}));
		await client.close();
		await new Client("mem://").mutex("k").run(({ token }) => console.log(typeof token));`
	if got, want := output(t, withFiles(t, 4096, bun(t, node(t, "-e", code)))), "true LockHeldError\nbigint\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// These scenarios meet the places where the HTTP client of Bun differs.
func TestScenariosUnderBun(t *testing.T) {
	t.Parallel()
	redis := testserver.SharedRedis(t)
	store := "redis://" + redis.Addr
	url := start(t, store).URL
	for name, play := range map[string]func(scene){
		"cancelled acquire":    cancelledAcquire,
		"restarted server":     restartedServer,
		"logins and an own CA": loginsAndAnOwnCA,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(scene{t, "bun", redis, store, url, url, testserver.Unique()})
		})
	}
}

// installProgram puts the package with the program for this system into the node_modules of dir.
func installProgram(t *testing.T, dir string) {
	t.Helper()
	dir = filepath.Join(dir, "node_modules", "pawlock-"+runtime.GOOS+"-"+strings.Replace(runtime.GOARCH, "amd", "x", 1))
	output(t, exec.Command("sh", "-ec", `mkdir -p "$0"; cp "$1" "$0"; echo {} >"$0/package.json"`, dir, pawl))
}

// As on Lambda, a launcher in another folder imports the bundle, and pawl is not in PATH.
func TestABundleFindsItsProgram(t *testing.T) {
	t.Parallel()
	task, elsewhere := filepath.Join(t.TempDir(), "my task"), t.TempDir()
	save(t, elsewhere, "// launcher.mjs\nconsole.log(await (await import(process.argv[2])).handler());")
	launch := func(format, name string) *exec.Cmd {
		bundle := filepath.Join(task, name)
		cmd := node(t, npmPackage(t, "clients-users", "esbuild/bin/esbuild"), "--bundle", "--platform=node", "--minify", "--sourcemap", "--format="+format, "--outfile="+bundle)
		cmd.Stdin = strings.NewReader(`import { Client } from "pawlock"; export const handler = () => new Client("mem://").mutex("k").run(() => "paid");`)
		output(t, cmd)
		cmd = node(t, "--enable-source-maps", "launcher.mjs", bundle)
		cmd.Dir, cmd.Env = elsewhere, []string{"PATH=" + elsewhere}
		return cmd
	}
	startScript(t, launch("esm", "index.mjs")).await("If this is a bundle, copy node_modules/pawlock-")
	// Bun installs a package that it can't resolve, and the name of ours may belong to anybody in a registry.
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("got a request for %s, want none to a registry", r.URL)
		http.NotFound(w, r)
	}))
	defer registry.Close()
	underBun := func(dir string) *exec.Cmd {
		cmd := node(t, filepath.Join(elsewhere, "launcher.mjs"), filepath.Join(task, "index.mjs"))
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + elsewhere, "HOME=" + elsewhere, "BUN_CONFIG_REGISTRY=" + registry.URL}
		return bun(t, cmd)
	}
	foreign := t.TempDir()
	installProgram(t, foreign)
	for _, dir := range []string{elsewhere, foreign} {
		startScript(t, underBun(dir)).await(`"pawl" was not found. If this is a bundle`)
	}
	must(t, os.Rename(filepath.Join(foreign, "node_modules"), filepath.Join(task, "node_modules")))
	if got := output(t, underBun(elsewhere)); got != "paid\n" {
		t.Errorf("Bun: got %q, want the payment", got)
	}
	for format, name := range map[string]string{"esm": "index.mjs", "cjs": "index.cjs"} {
		if got := output(t, launch(format, name)); got != "paid\n" {
			t.Errorf("%s: got %q, want the payment", format, got)
		}
	}
}

func TestTheErrorInNextJSNamesTheLineOfTheDocument(t *testing.T) {
	t.Parallel()
	cmd := nodeModule(t, `import { Client } from "pawlock"; new Client("mem://");`)
	cmd.Env = []string{"PATH=" + t.TempDir(), "NEXT_RUNTIME=nodejs"}
	line := regexp.MustCompile(`(outputFile.*),`).FindStringSubmatch(blocks(t, "reference/node.md", "js", "// next.config.js")[0])[1]
	startScript(t, cmd).await(line)
}

func TestARouteOfNextJS(t *testing.T) {
	if *nextJS == "" {
		t.Skip("make nextjs runs it")
	}
	app := t.TempDir()
	in := func(dir string, args ...string) *exec.Cmd {
		cmd := node(t, args...)
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + t.TempDir(), "HOME=" + t.TempDir(), "NEXT_TELEMETRY_DISABLED=1", "HOSTNAME=127.0.0.1"}
		return cmd
	}
	output(t, exec.Command("sh", "-ec", `cd "$0"; echo {} >package.json
		npm install --ignore-scripts --no-audit --no-update-notifier --prefer-offline "$1"/vendor/*.tgz "next@$2" react@19 react-dom@19`, app, node(t).Dir, *nextJS))
	installProgram(t, app)
	save(t, app, blocks(t, "reference/node.md", "js", "// next.config.js")[0])
	save(t, filepath.Join(app, "app/pay"), `// route.js
		import { Client } from "pawlock";
		const client = new Client("mem://");
		export const POST = () => client.mutex("k").run(() => new Response("paid"));`)
	const next = "node_modules/next/dist/bin/next"
	for _, bundler := range []string{"--turbopack", "--webpack"} {
		output(t, in(app, next, "build", bundler))
		image := filepath.Join(t.TempDir(), "image")
		must(t, os.Rename(filepath.Join(app, ".next/standalone"), image))
		wantPaid(t, in(app, next, "start", "--hostname=127.0.0.1"))
		must(t, os.Rename(app, app+"-gone"))
		wantPaid(t, in(image, "server.js"))
		must(t, os.Rename(app+"-gone", app))
	}
}

// wantPaid starts a server of Next.js, and calls its route.
func wantPaid(t *testing.T, server *exec.Cmd) {
	t.Helper()
	port := testserver.FreePort(t)
	server.Env = append(server.Env, "PORT="+port)
	startScript(t, server).await("Ready")
	answer, err := http.Post("http://127.0.0.1:"+port+"/pay", "", nil)
	must(t, err)
	defer answer.Body.Close()
	if got, err := io.ReadAll(answer.Body); string(got) != "paid" {
		t.Errorf("%v: got %s, %q and %v, want the payment", server.Args, answer.Status, got, err)
	}
}

package clients

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// documented is the store URL in the manual's code samples.
const documented = "redis://localhost:6379"

func nodeModule(t *testing.T, code string) *exec.Cmd {
	return node(t, "--input-type=module", "-e", code)
}

func TestTheProgramsOfTheDocument(t *testing.T) {
	t.Parallel()
	pages := map[string][]string{"python": {"clients.md", "python.md", "../../clients/python/README.md"}, "js": {"clients.md"}, "ts": {"node.md"}}
	for lang, command := range map[string]func(*testing.T, string) *exec.Cmd{
		"python": func(t *testing.T, code string) *exec.Cmd { return python(t, "python-oldest", "-c", code) },
		"js":     besideIORedis,
		"ts":     oldestTypeScript,
	} {
		var samples []string
		for _, page := range pages[lang] {
			samples = append(samples, blocks(t, "reference/"+page, lang, "import")...)
		}
		for _, code := range samples {
			if strings.Contains(code, "@nestjs") { // TestTheNestJSExample runs it.
				continue
			}
			t.Run(lang, func(t *testing.T) {
				t.Parallel()
				if lines := strings.Count(code, "\n"); lines > 12 {
					t.Errorf("got %d lines, want at most 12", lines)
				}
				store := "redis://" + testserver.SharedRedis(t).Addr + "?prefix=" + testserver.Unique() + ":"
				if strings.Contains(code, "new Redis(") { // It takes no prefix in its URL.
					store = startOnRedis(t)
				}
				out := output(t, command(t, change(t, code, documented, store)))
				if !regexp.MustCompile(`^(updating with token [1-9][0-9]*|updating 42|{"token":"[1-9][0-9]*"})\n$`).MatchString(out) {
					t.Errorf("got %q, want only the update", out)
				}
			})
		}
	}
}

// oldestTypeScript compiles code with the oldest supported TypeScript, which also checks the package's
// types. It returns the command that runs the result.
func oldestTypeScript(t *testing.T, code string) *exec.Cmd {
	tsc := node(t, npmPackage(t, "clients-users", "typescript/bin/tsc"), "--strict", "--target", "es2022", "--lib", "es2022", "--module", "node16",
		"--typeRoots", npmPackage(t, "clients", "@types"), "--types", "node", "--skipDefaultLibCheck", "update.mts")
	run := besideIORedis(t, "")
	run.Args, tsc.Dir = []string{"node", "update.mjs"}, run.Dir
	save(t, tsc.Dir, "// update.mts\n"+code)
	output(t, tsc)
	return run
}

// A worker with the old library and one with pawl exclude each other, whichever locks first.
func TestTheStepsFromAnotherLock(t *testing.T) {
	t.Parallel()
	sample := func(t *testing.T, lang, begin, store string, pairs ...string) string {
		return change(t, blocks(t, "guides/migrating.md", lang, begin)[0], append(pairs, documented, store)...)
	}
	type worker struct {
		start func() *exec.Cmd
		busy  string // what the worker prints if the key is held
	}
	for name, workers := range map[string]func(*testing.T, string) [2]worker{
		"redis-py": func(t *testing.T, store string) [2]worker {
			requireModule(t, "redis")
			const update = "def update():\n print('updating', flush=True); input()\n"
			before := update + sample(t, "python", "import redis", store, "timeout=30, blocking_timeout=5", "timeout=3600, blocking_timeout=0.1")
			after := update + sample(t, "python", "import pawlock", store, "ttl=30, wait=5, max_hold=300", "ttl=3600, wait=0.1, max_hold=3600")
			return [2]worker{
				{func() *exec.Cmd { return python(t, debian, "-c", before) }, "LockError"},
				{func() *exec.Cmd { return python(t, debian, "-c", after) }, "LockHeldError"},
			}
		},
		"node-redlock": func(t *testing.T, store string) [2]worker {
			const update = `const update = () => (console.log("updating"), new Promise((done) => process.stdin.once("data", () => done(process.stdin.destroy()))));`
			before := update + sample(t, "js", "import Redis", store, "30_000", "3_600_000", "retryCount: 25", "retryCount: 0")
			after := update + sample(t, "js", "import Redis from \"ioredis\";\nimport { Client", store, "30_000", "3_600_000", "waitMs: 5000", "waitMs: 100")
			return [2]worker{
				{func() *exec.Cmd {
					cmd := nodeModule(t, before)
					cmd.Dir = filepath.Dir(npmPackage(t, "clients-users", ""))
					return cmd
				}, "ExecutionError"},
				{func() *exec.Cmd { return besideIORedis(t, after) }, "LockHeldError"},
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			both := workers(t, startOnRedis(t))
			for i, first := range both {
				holder := startScript(t, first.start())
				holder.await("updating")
				startScript(t, both[1-i].start()).await(both[1-i].busy)
				holder.proceed()
				holder.succeeds()
			}
		})
	}
}

// A worker of the first deploy excludes the old workers, and those of the second deploy.
func TestMigratingWithNestedLocks(t *testing.T) {
	t.Parallel()
	const page, name = "guides/migrating.md", "lock:a%20b}🔒"
	for library, command := range map[string]func(*testing.T, string) *exec.Cmd{
		"redis-py": func(t *testing.T, store string) *exec.Cmd {
			requireModule(t, "redis")
			return python(t, debian, "-c", fmt.Sprintf(`import pawlock, redis
r, name = redis.Redis.from_url(%q), %q
def update(): print("updating", flush=True); input()
`, store, name)+change(t, blocks(t, page, "python", "client =")[0], documented, store, "timeout=30", "timeout=3600", "wait=5", "wait=600"))
		},
		"node-redlock": func(t *testing.T, store string) *exec.Cmd {
			return nodeModule(t, fmt.Sprintf(`import { createRequire } from "node:module";
				import { Client } from "pawlock";
				const require = createRequire(%q);
				const redis = new (require("ioredis"))(%q), redlock = new (require("redlock").default)([redis]), name = %q;
				const update = () => (console.log("updating"), new Promise((done) => process.stdin.once("data", () => done(process.stdin.destroy()))));
				%s redis.disconnect();`, npmPackage(t, "clients-users", ""), store, name,
				change(t, blocks(t, page, "js", "const client")[0], "30_000", "3_600_000", "5000", "600_000")))
		},
	} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			redis := testserver.StartRedis(t, testserver.RedisOptions{})
			store := "redis://" + redis.Addr
			worker := startScript(t, command(t, store))
			worker.await("updating")
			if redis.Do("SET", name, "old worker", "NX") != nil {
				t.Error("an old worker got the lock")
			}
			wantBusy(scene{T: t, store: store + "?prefix=pawl-lock:", key: name}, "run", "-n")
			worker.proceed()
			worker.succeeds()
			if redis.Do("SET", name, "old worker", "NX") == nil {
				t.Error("the old lock was not released")
			}
			output(t, exec.Command(pawl, "run", "-n", "--url", store+"?prefix=pawl-lock:", name, "true"))
		})
	}
}

// The task finds its key held, and is retried. Then it blocks in a psycopg2 query, which stops all
// greenlets, until the test has seen a renewal.
func TestTheRecipeForCelery(t *testing.T) {
	t.Parallel()
	for _, pool := range []string{"prefork", "gevent"} {
		t.Run(pool, func(t *testing.T) {
			t.Parallel()
			for _, module := range []string{"celery", "gevent", "psycopg2", "redis"} {
				requireModule(t, module)
			}
			testserver.Require(t, "postgres", "psql")
			redis := testserver.StartRedis(t, testserver.RedisOptions{})
			host, port, _ := net.SplitHostPort(testserver.SharedPostgres(t).Addr)
			database := fmt.Sprintf("host=%s port=%s user=postgres", host, port)
			gate := fmt.Sprintf("SELECT pg_advisory_lock(%d);", len(pool))
			code := change(t, blocks(t, "guides/python.md", "python", "# tasks.py")[0], documented, "redis://"+redis.Addr, "wait=0.1", "wait=0.1, ttl=9",
				`    print(f"{name} is done")`, fmt.Sprintf(`    import psycopg2
    print("querying", flush=True)
    psycopg2.connect(%q).cursor().execute(%q)

import celery.signals
celery.signals.worker_ready.connect(lambda **_: sync_feed.delay("news"), weak=False)`, database, gate))
			dir := t.TempDir()
			save(t, dir, code)
			save(t, dir, change(t, blocks(t, "guides/python.md", "python", "# locks.py")[0], documented, "redis://"+redis.Addr))

			gatekeeper := startScript(t, exec.CommandContext(t.Context(), "psql", database))
			fmt.Fprintln(gatekeeper.input, gate)
			gatekeeper.await("(1 row)")
			url := start(t, "redis://"+redis.Addr).URL
			rival, err := send(http.DefaultClient, url, "acquire", object{"key": "feed/news", "ttl_ms": long})
			if err != nil {
				t.Fatal(err)
			}
			cmd := python(t, debian, "-m", "celery", "-A", "tasks", "worker", "--pool", pool, "--concurrency=2", "--loglevel=info", "--without-mingle", "--without-gossip")
			cmd.Dir = dir
			worker := startScript(t, cmd)
			worker.await("Retry in")
			if _, err := send(http.DefaultClient, url, "release", object{"handle": rival.Handle}); err != nil {
				t.Fatal(err)
			}
			worker.await("querying")
			awaitRenewal(t, redis, short, "feed/news")
			fmt.Fprintln(gatekeeper.input, `\q`)
			worker.await("succeeded in")
		})
	}
}

package clients

import (
	"database/sql"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A lesson is a directory in which a reader types the commands of a page.
type lesson struct {
	*testing.T
	page, dir string
	env       []string
}

func newLesson(t *testing.T, page string, env ...string) lesson {
	return lesson{t, page, t.TempDir(), append(os.Environ(), env...)}
}

// A slow machine needs longer than the pages' sleeps, so they last until the first worker has started.
const patientSleep = `sleep() { until grep -q "A .*starts" "$SCREEN"; do command sleep 0.05; done; }
`

// follow runs the shell block that contains text, with the changes, and compares its output with the next text block.
func (l lesson) follow(text string, changes ...string) {
	l.Helper()
	page, err := os.ReadFile("../../docs/" + l.page)
	must(l.T, err)
	for _, commands := range blocks(l, l.page, "sh", "") {
		if !strings.Contains(commands, text) {
			continue
		}
		_, rest, _ := strings.Cut(string(page), commands)
		_, rest, _ = strings.Cut(rest, "```text\n")
		shown, _, _ := strings.Cut(rest, "```")
		stdout, stderr := l.run(change(l.T, commands, changes...))
		wantShown(l.T, shown, stdout, stderr)
		return
	}
	l.Fatalf("docs/%s has no commands with %q", l.page, text)
}

func (l lesson) run(commands string) (stdout, stderr string) {
	l.Helper()
	screen := filepath.Join(l.TempDir(), "screen")
	cmd := exec.CommandContext(l.Context(), "bash", "-ec", `exec >>"$SCREEN" 2>>"$SCREEN.err"; `+patientSleep+commands)
	cmd.Dir, cmd.Env = l.dir, append([]string{"SCREEN=" + screen}, l.env...)
	failure := cmd.Run()

	out, err := os.ReadFile(screen)
	must(l.T, err)
	messages, err := os.ReadFile(screen + ".err")
	must(l.T, err)
	l.Logf("%s%s%s", commands, out, messages)
	must(l.T, failure)
	return string(out), string(messages)
}

// wantShown fails unless a page shows all of stdout. It may show some of pawl's messages too.
// Times, tokens and the user may differ.
func wantShown(t *testing.T, shown, stdout, stderr string) {
	t.Helper()
	varies := regexp.MustCompile(`\d\d:\d\d:\d\d|\d{16}|user@laptop pid \d+ for \S+s|pid \d+`)
	var want string
	for line := range strings.Lines(shown) {
		pattern := varies.ReplaceAllString(regexp.QuoteMeta(line), ".+")
		if !strings.HasPrefix(line, "pawl: ") {
			want += pattern
		} else if !regexp.MustCompile(pattern).MatchString(stderr) {
			t.Errorf("got the messages %q, want %q", stderr, line)
		}
	}
	if !regexp.MustCompile("^" + want + "$").MatchString(stdout) {
		t.Errorf("got:\n%swant what the page shows:\n%s", stdout, shown)
	}
}

// withPackages gives the lesson Node's package, and some of the packages that .ci/clients gets.
func (l lesson) withPackages(names ...string) lesson {
	modules := filepath.Join(l.dir, "node_modules")
	must(l.T, os.Mkdir(modules, 0o700))
	must(l.T, os.Symlink(filepath.Join(node(l).Dir, "node_modules/pawlock"), filepath.Join(modules, "pawlock")))
	for _, name := range names {
		must(l.T, os.Symlink(npmPackage(l, "clients-users", name), filepath.Join(modules, name)))
	}
	return l
}

func (l lesson) node(args ...string) *exec.Cmd {
	cmd := node(l, args...)
	cmd.Dir = l.dir
	return cmd
}

func redisCLI(store string) string { return "redis-cli -u " + store }

func TestTheWorkersOfTheStartPages(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "redis", "redis-cli")
	for lang, begin := range map[string]func(*testing.T, string) lesson{
		"python": func(t *testing.T, store string) lesson {
			installed := python(t, "python-oldest")
			l := newLesson(t, "start/python.md", "PATH="+filepath.Dir(installed.Path)+":"+os.Getenv("PATH"), "PYTHONPATH="+filepath.Join(installed.Dir, "site"))
			save(t, l.dir, change(t, blocks(t, l.page, "python", "# worker.py")[0], documented, store))
			return l
		},
		"node": func(t *testing.T, store string) lesson {
			l := newLesson(t, "start/node.md").withPackages("ioredis")
			save(t, l.dir, change(t, blocks(t, l.page, "js", "// worker.mjs")[0], documented, store))
			return l
		},
	} {
		for name, text := range map[string]string{"turns": "A 3 &", "crash": "kill -9", "loss": "CLIENT PAUSE"} {
			t.Run(lang+"/"+name, func(t *testing.T) {
				t.Parallel()
				store := startOnRedis(t)
				var changes []string
				if name == "loss" {
					changes = []string{"redis-cli", redisCLI(store), "PAUSE 30000", "PAUSE 300000"}
				}
				begin(t, store).follow(text, changes...)
			})
		}
	}
}

func TestTheDeploysOfTheShellPage(t *testing.T) {
	t.Parallel()
	store := startOnRedis(t)
	l := newLesson(t, "start/shell.md", "PAWL_URL="+store)
	l.follow("deploying with token", documented, store, `cd "$(mktemp -d)"`, "")
	l.follow("C starts", "sleep 5", `until grep -q "^B" "$SCREEN"; do sleep 0.05; done`)
	l.follow("sleep 3600")
	l.follow("old=")
}

func TestTheGuidesThatNeedNoServer(t *testing.T) {
	t.Parallel()
	for page, script := range map[string][]string{
		"fencing.md":          {"a=$(token)"},
		"kinds.md":            {"try()", "--no-wait", "--no-wait --ttl 1h"},
		"how-a-lock-works.md": {"pawl acquire", "--ttl 10s", "--ttl 30s"},
	} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			newLesson(t, "guides/"+page, "TMPDIR="+t.TempDir()).follow(script[0], script[1:]...)
		})
	}
}

func TestThePostgreSQLGuide(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "postgres", "psql")
	addr := testserver.StartPostgres(t).Addr
	host, port, _ := net.SplitHostPort(addr)
	l := newLesson(t, "stores/postgresql.md", "PGHOST="+host, "PGPORT="+port, "PGUSER=postgres").withPackages("pg")
	l.run(`psql -c "CREATE DATABASE app" -c "CREATE ROLE locker LOGIN" -c "CREATE ROLE billing LOGIN"`)
	l.run(change(t, blocks(t, l.page, "sh", "pawl sql")[0], "db1", host))
	db, err := sql.Open("pgx", "postgres://postgres@"+addr+"/app")
	must(t, err)
	defer db.Close()
	_, err = db.Exec(blocks(t, l.page, "sql", "GRANT")[0] + sampleTables + "GRANT SELECT, UPDATE ON invoice TO billing")
	must(t, err)

	l.follow("pawl run", "db1", addr)
	for lang, cmd := range map[string]*exec.Cmd{
		"python": python(t, "python-transactions", "-c"),
		"js":     l.node("--input-type=module", "-e"),
	} {
		cmd.Args = append(cmd.Args, change(t, blocks(t, l.page, lang, "import")[0], "db1", addr))
		output(t, cmd)
		var id int
		if err := db.QueryRow("UPDATE invoice SET paid = false WHERE paid RETURNING id").Scan(&id); err != nil {
			t.Errorf("%s: got %v, want a paid invoice", lang, err)
		}
	}
}

func TestTheHandlerOfTheNodeGuide(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "curl", "curl")
	testserver.Require(t, "redis", "redis-cli")
	db, source := onPostgres(t)
	store := startOnRedis(t)
	l := newLesson(t, "guides/node.md").withPackages("ioredis", "pg")
	save(t, l.dir, change(t, blocks(t, l.page, "js", "// server.mjs")[0], documented, store, "waitMs: 5000", "waitMs: 10_000",
		`3000, "127.0.0.1"`, "0, '127.0.0.1', () => console.log(`127.0.0.1:${server.address().port} listens`)"))
	cmd := l.node("server.mjs")
	cmd.Env = append(cmd.Env, "DATABASE_URL="+source)
	server := startScript(t, cmd)
	server.await(" listens")
	addr := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(server.out.String())

	for path, want := range map[string]string{"42/pay": "500", "x/pay": "404"} { // there is no table invoice yet
		if got, _ := l.run(fmt.Sprintf("curl -s -X POST -o /dev/null -w '%%{http_code}' http://%s/invoices/%s", addr, path)); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
	_, err := db.Exec(sampleTables)
	must(t, err)
	l.run("pawl fence sql --dialect postgres | psql -v ON_ERROR_STOP=1 " + source)

	l.follow("pay()", "127.0.0.1:3000", addr, "redis-cli", redisCLI(store))
	var paid bool
	if err := db.QueryRow("SELECT paid FROM invoice").Scan(&paid); !paid {
		t.Errorf("got an unpaid invoice and %v, want a paid one", err)
	}
	must(t, cmd.Process.Signal(syscall.SIGTERM))
	server.succeeds()
}

var bullMQVersion = flag.String("bullmq", "", "install this `version` of BullMQ, such as 6.9.14, and test the guide's worker")

// No export finishes before three have started, so a worker that blocks Globex hangs.
const sevenExports = `
const three = Promise.withResolvers();
let [started, running] = [0, 0];
async function runExport({ data }) {
  if (data.tenant === "acme" && ++running > 2) console.log("too many");
  if (++started === 3) three.resolve();
  await three.promise;
  await sleep(50);
  if (data.tenant === "acme") running--;
}
while (await queue.getCompletedCount() < 7 && await queue.getFailedCount() === 0) await sleep(50);
process.exit(await queue.getFailedCount());`

func TestTheBullMQWorkerOfTheNodeGuide(t *testing.T) {
	if *bullMQVersion == "" {
		t.Skip("BullMQ is a download: give -bullmq=6.9.14")
	}
	l := newLesson(t, "guides/node.md").withPackages()
	l.dir = filepath.Join(l.dir, "app") // npm would remove the link to pawlock
	save(t, l.dir, blocks(t, l.page, "js", "// exports.mjs")[0])
	save(t, l.dir, change(t, blocks(t, l.page, "js", "// demo.mjs")[0], documented, startOnRedis(t), "sleep(5000, null, { signal })", "runExport(job)")+sevenExports)
	l.run("echo {} >package.json; npm install --ignore-scripts --no-audit --prefer-offline ioredis@5 bullmq@" + *bullMQVersion)

	const others = "acme starts\nacme starts\nacme starts\nacme starts\n"
	if got, want := output(t, newest(t, l.node("demo.mjs"))), blocks(t, l.page, "text", "acme")[0]+others; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

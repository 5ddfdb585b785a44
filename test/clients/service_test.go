package clients

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// An example is a service of the folder examples, in a temporary copy of the clone.
type example struct {
	name   string   // gohttp, fastapi or nestjs
	source string   // the path of its code in its folder
	clone  string   // the root of the copy
	env    []string // lets it install without a registry

	held, stale string // its responses to a held lock and to a stale token
	exit        string // the result of its process after SIGTERM
}

func goExample(t *testing.T) example {
	testserver.Require(t, "postgres", "psql")
	e := copyExample(t, "gohttp", "main.go", "", "GOWORK=off")
	e.held, e.stale, e.exit = "409 lock held", "503 lock lost or unavailable", "<nil>"
	// Point the copy at the clone, as its go.mod tells users to.
	clone, err := filepath.Abs("../..")
	must(t, err)
	path := filepath.Join(e.clone, "examples/gohttp/go.mod")
	text, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, []byte(change(t, string(text), "../..", clone)), 0o644))
	return e
}

func fastAPIExample(t *testing.T) example {
	testserver.Require(t, "postgres", "psql")
	bin := filepath.Dir(testserver.Conda(t, "python-fastapi", "python3"))
	// pip finds the requirements in PYTHONPATH, and fails if one is missing or too old.
	return copyExample(t, "fastapi", "app.py", "python", "PATH="+bin+":"+os.Getenv("PATH"),
		"PYTHONPATH="+filepath.Join(bin, "../lib/python3.11/site-packages"), "PIP_NO_INDEX=1", "PIP_NO_BUILD_ISOLATION=0")
}

func nestJSExample(t *testing.T) example {
	testserver.Require(t, "postgres", "psql")
	npmPackage(t, "clients-nestjs", "") // npm's cache has the packages then
	bin := filepath.Dir(testserver.Conda(t, "node-newest", "node"))
	e := copyExample(t, "nestjs", "src/main.ts", "", "PATH="+bin+":"+os.Getenv("PATH"),
		"npm_config_prefer_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false")
	copyCompiledNodePackage(t, filepath.Join(e.clone, "clients/node"))
	return e
}

// copyCompiledNodePackage fills dir with a stand-in for clients/node, whose build only copies the code that
// the other tests use. Like the real one, it has no code until npm has installed its devDependencies and
// has run its script "prepack".
func copyCompiledNodePackage(t *testing.T, dir string) {
	installed := filepath.Join(node(t).Dir, "node_modules/pawlock")
	output(t, exec.Command("bash", "-ec", `mkdir -p "$1"; cd "$1"
		cp -r "$0" compiled
		mv compiled/package.json .
		echo {} >compiled/package.json
		npm pkg delete devDependencies
		npm pkg set devDependencies.compiled=file:compiled scripts.prepack='cp -r node_modules/compiled/dist node_modules/compiled/esm .'
		npm install --package-lock-only --offline --no-audit --no-update-notifier`, installed, dir))
}

// copyExample copies the parts of the clone that a service's start command uses.
func copyExample(t *testing.T, name, source, client string, env ...string) example {
	e := example{name: name, source: source, clone: t.TempDir(), env: env, held: "409 LockHeldError", stale: "503 StaleTokenError"}
	e.env = append(e.env, "GOFLAGS="+os.Getenv("GOFLAGS")+" "+fastLink)
	e.exit = "signal: terminated" // uvicorn and Nest raise the signal again after their shutdown
	output(t, exec.Command("bash", "-ec", `cd ../..
		tar -c --exclude={node_modules,dist,build,.venv} "examples/$1" ${2:+"clients/$2"} | tar -C "$0" -x
		[[ $PAWL_TEST_MUTATED_NAME != examples/$1/* ]] || cp "$PAWL_TEST_MUTATED_FILE" "$0/$PAWL_TEST_MUTATED_NAME"
		ln -s "$PWD/cmd" "$0"`, e.clone, name, client))
	return e
}

func (e example) code(t *testing.T) string {
	code, err := os.ReadFile(filepath.Join(e.clone, "examples", e.name, e.source))
	must(t, err)
	return string(code)
}

// excerpt returns e's code from first until before end.
func (e example) excerpt(t *testing.T, first, end string) string {
	_, rest, hasFirst := strings.Cut(e.code(t), first)
	rest, _, hasEnd := strings.Cut(rest, end)
	if !hasFirst || !hasEnd {
		t.Fatalf("%s has no code from %q to %q", e.source, first, end)
	}
	return first + rest
}

// edited returns a copy of the installed e with replacements in its code.
func (e example) edited(t *testing.T, pairs ...string) example {
	from, code := filepath.Join(e.clone, "examples", e.name), change(t, e.code(t), pairs...)
	e.clone = t.TempDir()
	into := filepath.Join(e.clone, "examples", e.name)
	output(t, exec.Command("bash", "-ec", `mkdir -p "$1"; cd "$0"
		tar -c --exclude={node_modules,dist,.venv,__pycache__} . | tar -C "$1" -x
		for libraries in node_modules .venv; do [ ! -d $libraries ] || ln -s "$PWD/$libraries" "$1"; done`, from, into))
	must(t, os.WriteFile(filepath.Join(into, e.source), []byte(code), 0o644))
	return e
}

// A deployment is the Redis server and the database that the processes of a service share.
type deployment struct {
	t           *testing.T
	example     example
	redis       *testserver.Redis
	db          *sql.DB
	databaseURL string
}

func (e example) deploy(t *testing.T) *deployment {
	d := &deployment{t: t, example: e, redis: testserver.StartRedis(t, testserver.RedisOptions{})}
	d.db, d.databaseURL = emptyDatabase(t, fencesql.PostgreSQL, "UTF8")
	return d
}

// number returns the result of a query.
func (d *deployment) number(query string, args ...any) (n int) {
	d.t.Helper()
	must(d.t, d.db.QueryRow(query, args...).Scan(&n))
	return n
}

// counter returns the value of a counter, or 0 if it has no row.
func (d *deployment) counter(id int) int {
	d.t.Helper()
	return d.number("SELECT coalesce(max(value), 0) FROM counter WHERE id = $1", id)
}

// forceRelease takes a counter's lock from its holder, who is not told.
func (d *deployment) forceRelease(id int) {
	d.t.Helper()
	scene{T: d.t, url: start(d.t, "redis://"+d.redis.Addr).URL, key: fmt.Sprint("counter/", id)}.force()
}

// blockWrites makes writes to a table wait until unblock is called. Reads continue.
func (d *deployment) blockWrites(table string) (unblock func()) {
	d.t.Helper()
	tx, err := d.db.BeginTx(d.t.Context(), nil)
	must(d.t, err)
	_, err = tx.Exec("LOCK TABLE " + table + " IN SHARE MODE")
	must(d.t, err)
	return func() { must(d.t, tx.Commit()) }
}

// blockedWrites returns how many transactions wait for blockWrites.
func (d *deployment) blockedWrites(table string) int {
	d.t.Helper()
	return d.number(`SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = $1::regclass
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`, table)
}

// reportInterval is the interval of the scheduled job.
const reportInterval = 2 * time.Second

// A service is one running process of an example.
type service struct {
	*script
	pid  int
	url  string
	exit string // see example
}

// start runs the README's command, and waits until the service responds. The lock's TTL and
// wait limit are too long to matter, unless env says otherwise.
func (d *deployment) start(env ...string) *service {
	t := d.t
	t.Helper()
	const setting = "DATABASE_URL=postgres://postgres@localhost/postgres "
	command := blocks(t, "../examples/README.md", "sh", setting+"examples/"+d.example.name)[0]
	port := testserver.FreePort(t)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", change(t, command, setting, "exec "))
	cmd.Dir = d.example.clone
	cmd.Env = append(append(os.Environ(), d.example.env...), "PORT="+port, "DATABASE_URL="+d.databaseURL,
		"REDIS_URL=redis://"+d.redis.Addr, "NO_COLOR=1", "WAIT_SECONDS=600", "TTL_SECONDS=3600", fmt.Sprint("REPORT_SECONDS=", reportInterval.Seconds()))
	cmd.Env = append(cmd.Env, env...)
	s := &service{script: startScript(t, cmd), pid: cmd.Process.Pid, url: "http://127.0.0.1:" + port, exit: d.example.exit}
	// Each step of an installation gets its own timeout.
	for printed, listens := "", false; !listens; printed = s.out.String() {
		polltest.Until(t, "the service prints or listens", func() bool {
			listens = s.listens()
			return listens || s.ended.Load() || s.out.String() != printed
		})
		if s.ended.Load() {
			t.Fatalf("the service has exited with %v", s.err)
		}
	}
	return s
}

// signal sends sig to the service, and waits for a SIGSTOP to take effect.
func (s *service) signal(sig syscall.Signal) {
	s.t.Helper()
	must(s.t, syscall.Kill(s.pid, sig))
	if sig == syscall.SIGSTOP {
		testserver.AwaitStop(s.t, s.pid)
	}
}

// freeze stops the service and its private server, if it has one, as a paused container or VM does.
func (s *service) freeze() (thaw func()) {
	s.t.Helper()
	pids := []int{s.pid}
	for line := range strings.Lines(output(s.t, exec.Command("ps", "-A", "-o", "pid=", "-o", "ppid="))) {
		var pid, parent int
		_, err := fmt.Sscan(line, &pid, &parent)
		must(s.t, err)
		if parent == s.pid {
			pids = append(pids, pid)
		}
	}
	thaw = sync.OnceFunc(func() {
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGCONT) // a failed test has killed the service
		}
	})
	s.t.Cleanup(thaw)
	for _, pid := range pids {
		must(s.t, syscall.Kill(pid, syscall.SIGSTOP))
	}
	testserver.AwaitStop(s.t, s.pid)
	return thaw
}

// terminate sends SIGTERM, calls meanwhile, and waits for an exit without errors.
func (s *service) terminate(meanwhile func()) {
	s.t.Helper()
	printed := len(s.out.String())
	s.signal(syscall.SIGTERM)
	meanwhile()
	polltest.Until(s.t, "the service exits", s.ended.Load)
	if fmt.Sprint(s.err) != s.exit {
		s.t.Errorf("got the exit %v, want %s", s.err, s.exit)
	}
	if out := s.out.String()[printed:]; strings.Contains(out, "ERROR") || strings.Contains(out, "Traceback") {
		s.t.Errorf("got an error during the shutdown:\n%s", out)
	}
}

// oneShot has no idle connections, which a service could close just as a request is sent.
var oneShot = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * hung}

func (s *service) listens() bool {
	resp, err := oneShot.Get(s.url + "/metrics")
	if err == nil {
		resp.Body.Close()
	}
	return err == nil
}

// post sends a request in the background. The result is the status, followed by the name of the
// error if the response has one. Without a response it is the client's error.
func (s *service) post(path string) <-chan string { return s.postUntil(s.t.Context(), path) }

// postUntil is like post, but hangs up when ctx is done.
func (s *service) postUntil(ctx context.Context, path string) <-chan string {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url+path, nil)
	must(s.t, err)
	result := make(chan string, 1)
	go func() {
		resp, err := oneShot.Do(req)
		if err != nil {
			result <- err.Error()
			return
		}
		defer resp.Body.Close()
		var body struct{ Error string }
		_ = json.NewDecoder(resp.Body).Decode(&body) // The status tells of a body that is not JSON.
		result <- strings.TrimSpace(fmt.Sprint(resp.StatusCode, " ", body.Error))
	}()
	return result
}

func (s *service) increment(id int) <-chan string {
	return s.post(fmt.Sprintf("/counters/%d/increment", id))
}

// metric returns the sum of the series whose name and labels begin with prefix.
func (s *service) metric(prefix string) (sum int) {
	s.t.Helper()
	resp, err := oneShot.Get(s.url + "/metrics")
	must(s.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(s.t, err)
	for _, m := range regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(prefix)+`\S* (\S+)$`).FindAllSubmatch(text, -1) {
		value, err := strconv.ParseFloat(string(m[1]), 64)
		must(s.t, err)
		sum += int(value)
	}
	return sum
}

func wantResponse(t *testing.T, response <-chan string, want string) {
	t.Helper()
	if got := <-response; got != want {
		t.Errorf("got the response %q, want %q", got, want)
	}
}

package clients

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A pythonShop is the project of docs/guides/python.md, with its own Redis.
type pythonShop struct {
	lesson
	store string
}

func newPythonShop(t *testing.T) pythonShop {
	s := pythonShop{newLesson(t, "guides/python.md"), startOnRedis(t)}
	save(t, s.dir, change(t, s.sample("# locks.py"), documented, s.store, "wait=5, max_hold=20", "wait=10, max_hold=600"))
	for _, name := range []string{"shop.py", "wallets.py", "api.py"} {
		save(t, s.dir, s.sample("# "+name))
	}
	return s
}

func (s pythonShop) sample(begin string) string { return blocks(s, s.page, "python", begin)[0] }

func (s pythonShop) python(args ...string) *exec.Cmd {
	cmd := python(s, "python-applications", args...)
	cmd.Dir = s.dir
	return cmd
}

// withWallets gives cmd a database in which the wallets 1 and 2 have 100 each. The wallet 3 is full.
func (s pythonShop) withWallets(cmd *exec.Cmd) *exec.Cmd {
	db, source := onPostgres(s.T)
	_, err := db.Exec(fencesql.Migration(fencesql.PostgreSQL) + `
		CREATE TABLE wallet (id int PRIMARY KEY, balance int CHECK (balance <= 1000));
		INSERT INTO wallet VALUES (1, 100), (2, 100), (3, 1000)`)
	must(s.T, err)
	cmd.Env = append(cmd.Env, "DATABASE_URL="+change(s.T, source, "postgres:", "postgresql+psycopg:"))
	return cmd
}

func TestTheHandlersOfThePythonGuide(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "curl", "curl")
	testserver.Require(t, "redis", "redis-cli")
	for name, command := range map[string]string{"Flask": "-m flask --app shop run", "FastAPI": "-m uvicorn api:app"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, port := newPythonShop(t), testserver.FreePort(t)
			addr := "127.0.0.1:" + port
			server := startScript(t, s.withWallets(s.python(append(strings.Fields(command), "--port", port)...)))
			server.await("http://" + addr)
			polltest.Until(t, "the server listens", func() bool {
				conn, err := net.Dial("tcp", addr)
				if err != nil {
					return false
				}
				conn.Close()
				return true
			})

			s.follow("spend()", "127.0.0.1:8000", addr, "redis-cli", redisCLI(s.store))
		})
	}
}

const walletCalls = `
import contextlib, pawlock, sqlalchemy
from locks import locks
from shop import app, db
from wallets import add, transfer

def balances():
    with db.engine.connect() as connection:
        return list(connection.scalars(sqlalchemy.text("SELECT balance FROM wallet ORDER BY id")))

with app.app_context():
    add(1, 5)
    print(balances())
    transfer(1, 2, 10)
    print(balances())
    try:
        transfer(1, 3, 10)
    except sqlalchemy.exc.IntegrityError:
        print(balances())
    try:
        with locks.mutex("wallet/1").transaction(db.session):
            lease = pawlock.current_lease()
            locks.force_release(lease.key, locks.mutex(lease.key).holders()[0], "test")
            with contextlib.suppress(pawlock.LockLostError):
                lease.renew()
            add(1, 5)
    except pawlock.LockLostError:
        print(balances())
`

func TestTheGuidesFunctionWorksWithAndWithoutTheLock(t *testing.T) {
	t.Parallel()
	s := newPythonShop(t)
	want := []string{"[105, 100, 1000]", "[95, 110, 1000]", "[95, 110, 1000]", "[95, 110, 1000]"}
	out := output(t, s.withWallets(s.python("-c", walletCalls)))
	if got := regexp.MustCompile(`(?m)^\[.*\]$`).FindAllString(out, -1); !slices.Equal(got, want) {
		t.Errorf("got:\n%swant a refund, a transfer, and no change after a failure or a loss: %q", out, want)
	}
}

// The pool hands out its three connections in turn, so each transaction gets another one.
const tenantRequests = `
from flask import request

@app.before_request
def log_in():
    db.session.info["schema"] = request.args["tenant"]

with app.app_context():
    for connection in [db.engine.connect() for _ in range(3)]:
        connection.close()
    with db.engine.begin() as connection:
        for schema in "ab":
            connection.execute(text(f"CREATE SCHEMA {schema}; CREATE TABLE {schema}.wallet AS TABLE wallet"))

for tenant, amount in ("a", 1), ("b", 10), ("b", 10), ("a", 1):
    app.test_client().post(f"/wallets/1/spend/{amount}?tenant={tenant}")

with app.app_context(), db.engine.connect() as connection:
    print([connection.scalar(text(f"SELECT balance FROM {schema}.wallet WHERE id = 1")) for schema in ("a", "b", "public")])
`

func TestTheGuidesListenerKeepsEachTenantInItsSchema(t *testing.T) {
	t.Parallel()
	s := newPythonShop(t)
	program := "from shop import app, db\n" + s.sample("from sqlalchemy import event") + tenantRequests
	if got, want := output(t, s.withWallets(s.python("-c", program))), "[98, 80, 100]\n"; got != want {
		t.Errorf("got the balances %q, want %q", got, want)
	}
}

// startWorker starts Celery on the guide's tasks, with the changes, and sends it the calls.
// A task can call wait_for("retried"), which returns after the first retry of any task.
func (s pythonShop) startWorker(calls string, changes ...string) *script {
	tasks := s.sample("# tasks.py") + s.sample("import random")
	save(s.T, s.dir, change(s.T, tasks, append(changes, documented, s.store)...)+fmt.Sprintf(`
import celery.signals, os
celery.signals.worker_ready.connect(lambda **_: %s, weak=False)
celery.signals.task_retry.connect(lambda **_: open("retried", "w").close(), weak=False)
def wait_for(file):
    while not os.path.exists(file): time.sleep(0.01)
`, calls))
	return startScript(s.T, s.python("-m", "celery", "-A", "tasks", "worker", "--concurrency", "4", "--without-mingle", "--without-gossip"))
}

// awaitMessages returns what the worker's tasks have printed, once that is at least n lines.
func awaitMessages(worker *script, n int) (lines []string) {
	message := regexp.MustCompile(`\w+ (starts|is done)\n`)
	polltest.Until(worker.t, fmt.Sprint(n, " messages"), func() bool {
		lines = message.FindAllString(worker.out.String(), -1)
		return len(lines) >= n
	})
	return lines
}

func TestTheGuidesCeleryTaskDoesNotOverlap(t *testing.T) {
	t.Parallel()
	s := newPythonShop(t)
	worker := s.startWorker(`[sync_feed.delay("news") for _ in range(2)]`, "time.sleep(1)", `wait_for("retried")`)
	if got, want := strings.Join(awaitMessages(worker, 4), ""), blocks(t, s.page, "text", "news")[0]; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

func TestTheGuidesCeleryTaskDoesNotRetryANestedLock(t *testing.T) {
	t.Parallel()
	worker := newPythonShop(t).startWorker(`sync_feed.delay("news")`, "time.sleep(1)", `sync_feed._orig_run(name)`)
	worker.await("raised unexpected: DeadlockError")
	if got := awaitMessages(worker, 1); len(got) != 1 {
		t.Errorf("got %q, want one start", got)
	}
}

// No export finishes before three have started, so a worker that blocks Globex hangs.
func TestTheGuidesLimitLetsAnotherTenantPass(t *testing.T) {
	t.Parallel()
	s := newPythonShop(t)
	worker := s.startWorker(`[export.delay(tenant) for tenant in ["acme"] * 6 + ["globex"]]`, "time.sleep(5)", `wait_for("finish")`)
	first := awaitMessages(worker, 3)
	slices.Sort(first) // They come from three processes.
	if got, want := strings.Join(first, ""), blocks(t, s.page, "text", "acme")[0]; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}

	must(t, os.WriteFile(filepath.Join(s.dir, "finish"), nil, 0o600))
	awaitMessages(worker, 7)
}

// The task starts 200 s after its tick, and a second beat has queued it too.
const lateReports = `
from unittest import mock

task = app.tasks[app.conf.beat_schedule["report"]["task"]]
tick = time.time() // 300 * 300
locks = mock.Mock(wraps=pawlock.MemoryClient())
time = mock.Mock(time=lambda: tick + 200)
task()
task()
assert locks.once.call_args.kwargs["due"].timestamp() == tick, locks.once.call_args
`

func TestTheGuidesScheduledTaskRunsOncePerTick(t *testing.T) {
	t.Parallel()
	s := newPythonShop(t)
	save(t, s.dir, change(t, s.sample("# tasks.py"), documented, s.store)+s.sample("from datetime")+lateReports)
	if got, want := output(t, s.python("-c", "import tasks")), "sending the report\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

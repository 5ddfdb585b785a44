package clients

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestTheTransactionSamples(t *testing.T) {
	t.Parallel()
	testTransactionFaults(t, slices.Concat(goTransactions(), nodeTransactions(), pythonTransactions("python-transactions")), onPostgres)
}

func TestTheTransactionSamplesBehindPgBouncer(t *testing.T) {
	t.Parallel()
	testserver.SkipInGate(t)
	testTransactionFaults(t, slices.Concat(goTransactions(), nodeTransactions(), pythonTransactions("python-transactions")), func(t *testing.T) (*sql.DB, string) {
		db, source := behindPgBouncer(t)
		return db, source + "#pgbouncer" // tells the caller to keep no prepared statements
	})
}

func TestPythonTransactions(t *testing.T) {
	t.Parallel()
	testPythonTransactions(t, "python-transactions", emptyDatabases(t))
}

func TestPythonTransactionsOnMySQL(t *testing.T) {
	t.Parallel()
	testserver.SkipInGate(t)
	databases := emptyDatabases(t)
	_, databases[1] = onMySQL(t)
	testPythonTransactions(t, "python-transactions", databases)
}

func TestPythonTransactionsOnTheOldestLibraries(t *testing.T) {
	t.Parallel()
	testserver.SkipInGate(t)
	testPythonTransactions(t, "python-transactions-oldest", emptyDatabases(t))
	testTransactionFaults(t, pythonTransactions("python-transactions-oldest"), onPostgres)
}

func testPythonTransactions(t *testing.T, which string, databases []string) {
	cmd := python(t, which, append([]string{"transactions.py"}, databases...)...)
	cmd.Env = append(cmd.Env, "DJANGO_MIGRATION="+blocks(t, "guides/django.md", "python", "# shop/migrations")[0],
		"DJANGO_VIEW="+change(t, blocks(t, "guides/django.md", "python", "# shop/views.py")[0], "from .models import Counter", "", "max_hold=20", "max_hold=600"))
	output(t, cmd)
}

func onPostgres(t *testing.T) (*sql.DB, string) { return emptyDatabase(t, fencesql.PostgreSQL, "UTF8") }

// A transactionSample is a locked transaction of the manual, inside a caller for a sampleRun. Only its
// time limits are longer than the printed ones, so that a slow machine reaches none.
type transactionSample struct {
	name        string
	key         string // begins with the table that the sample changes
	seesHangUps bool   // whether its caller can cancel it. testFaults also hangs up on each service
	command     func(*testing.T) *exec.Cmd
}

const (
	sampleLimit = 2 * time.Second
	failingSQL  = "SELECT 1 / 0"
)

func goTransactions() []transactionSample {
	sample := func(name, key, page, begin string) transactionSample {
		return transactionSample{name, key, true, func(t *testing.T) *exec.Cmd {
			printed := change(t, blocks(t, page, "go", begin)[0], "15*time.Second", "time.Hour", "5 * time.Second", "time.Hour")
			write := regexp.MustCompile(`.*"UPDATE .*\n`).FindString(printed)
			send := func(sql string) string { return fmt.Sprintf("tx.ExecContext(ctx, %q)\n", sql) }
			code := change(t, callerCode(t, "main.go.txt"), "PRINTED", printed,
				"CARELESS", change(t, printed, write, write+send(failingSQL)), "LIMITED", change(t, printed, write, send(printedTimeouts(t))+write))
			return exec.CommandContext(t.Context(), buildGoSample(t, code), "0")
		}}
	}
	return []transactionSample{
		sample("Go", "invoice/42", "guides/fencing.md", "guard :="),
		sample("Go multi", "account/1", "guides/fencing-more.md", "locks :="),
	}
}

func nodeTransactions() []transactionSample {
	sample := func(name, page, begin, send string) transactionSample {
		return transactionSample{name, "account/1", false, func(t *testing.T) *exec.Cmd {
			const fence = "await lease.fence("
			printed := strings.Replace(change(t, blocks(t, page, "js", begin)[0], "20_000", "600_000"), "60_000", "600_000", 1)
			write := regexp.MustCompile(`(manager.save|UPDATE).*\n`).FindString(printed)
			cmd := newest(t, nodeModule(t, change(t, callerCode(t, "caller.mjs.txt"), "LIBRARY", name, "PRINTED", printed,
				"CARELESS", change(t, printed, write, write+fmt.Sprintf(send, failingSQL)+".catch(() => {});\n"),
				"LIMITED", change(t, printed, fence, fmt.Sprintf(send, printedTimeouts(t))+";\n"+fence))))
			cmd.Env = append(cmd.Env, "NODE_MODULES="+npmPackage(t, "clients-orms", ""))
			return cmd
		}}
	}
	return []transactionSample{
		sample("TypeORM", "guides/fencing-more.md", "function deposit", "await manager.query(%q)"),
		sample("node-postgres", "guides/fencing.md", "pool.on", "await db.query(%q)"),
	}
}

func pythonTransactions(which string) []transactionSample {
	sample := func(name, key, page, begin, send string, changes ...string) transactionSample {
		return transactionSample{name, key, strings.HasPrefix(send, "await"), func(t *testing.T) *exec.Cmd {
			printed := change(t, blocks(t, page, "python", begin)[0], changes...)
			printed = regexp.MustCompile(`wait=\d+, max_hold=\d+`).ReplaceAllString(printed, "wait=600, max_hold=600")
			work := regexp.MustCompile(`(?m)(^ {8}.*\n)+`).FindString(printed)
			careless := change(t, printed, work, work+fmt.Sprintf("        with suppress(Exception): "+send+"\n", failingSQL))
			limited := change(t, printed, "max_hold=600", fmt.Sprint("max_hold=", sampleLimit.Seconds()))
			return python(t, which, "sample_caller.py", name, printed, careless, limited)
		}}
	}
	return []transactionSample{
		sample("engine", "invoice/42", "start/python.md", "# billing.py", "db.execute(text(%q))"),
		sample("session", "account/1", "guides/fencing.md", "from sqlalchemy", "session.flush(); session.execute(text(%q))"),
		sample("async_session", "account/1", "guides/fencing.md", "from sqlalchemy", "await session.flush(); await session.execute(text(%q))",
			"(engine)", "(engine, class_=AsyncSession)", "def ", "async def ", "with ", "async with ", "session.get", "await session.get"),
		sample("django", "counter/1", "guides/django.md", "# shop/views.py", "connection.cursor().execute(%q)",
			"from .models import Counter", "", `locks = pawlock.Client("`+documented+`")`, ""),
		sample("psycopg", "account/1", "guides/fencing-more.md", "def deposit", "db.execute(%q)"),
		sample("async_psycopg", "account/1", "guides/fencing-more.md", "def deposit", "await db.execute(%q)",
			"def ", "async def ", "with ", "async with ", "db.execute", "await db.execute"),
		sample("asyncpg", "account/1", "guides/fencing-more.md", "async def deposit", "await db.execute(%q)"),
	}
}

func printedTimeouts(t *testing.T) string {
	return change(t, blocks(t, "guides/fencing-more.md", "sql", "SELECT set_config")[0], "15s", sampleLimit.String())
}

func callerCode(t *testing.T, name string) string {
	code, err := os.ReadFile("testdata/callers/" + name)
	must(t, err)
	return string(code)
}

func TestThePrintedTimeoutsKeepStricterOnes(t *testing.T) {
	t.Parallel()
	db, _ := onPostgres(t)
	tx, err := db.BeginTx(t.Context(), nil)
	must(t, err)
	_, err = tx.Exec("SET lock_timeout = '2s'; SET tcp_user_timeout = '2h'; " + change(t, printedTimeouts(t), sampleLimit.String(), "1h"))
	must(t, err)
	for name, want := range map[string]string{"lock_timeout": "2s", "tcp_user_timeout": "3600000", "idle_in_transaction_session_timeout": "1h"} {
		var got string
		if err := tx.QueryRow("SHOW " + name).Scan(&got); got != want {
			t.Errorf("%s: got %q and %v, want %s", name, got, err, want)
		}
	}
}

// node-postgres reports the failure of an idle connection to the pool, and that of a busy one to the connection.
func TestTheNodePostgresSampleSurvivesABrokenIdleConnection(t *testing.T) {
	t.Parallel()
	r := startSampleRun(t, nodeTransactions()[1], onPostgres)
	first := r.ask("printed")
	r.proxy.Cut()
	r.caller.await("Error: ")
	if second := r.ask("printed"); first != "success" || second != "success" {
		t.Errorf("got %s and %s, want success before and after", first, second)
	}
}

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

// Pgpool sends a first SELECT to the standby, and passes on the standby's response to a commit.
func TestTheTransactionSamplesBehindPgpool(t *testing.T) {
	t.Parallel()
	byTable := make(map[string][]transactionSample)
	for _, sample := range slices.Concat(goTransactions(), nodeTransactions(), pythonTransactions("python-transactions")) {
		table, _, _ := strings.Cut(sample.key, "/")
		byTable[table] = append(byTable[table], sample)
	}
	for table, samples := range byTable {
		t.Run(table, func(t *testing.T) { testBehindPgpool(t, samples) })
	}
}

func testBehindPgpool(t *testing.T, samples []transactionSample) {
	primary := testserver.StartPostgres(t)
	source := "postgres://postgres@" + primary.Addr + "/postgres"
	db, err := sql.Open("pgx", source)
	must(t, err)
	defer db.Close()
	createSampleTables(t, db, samples[0].key)
	pgpool := testserver.StartPgpool(t, primary, testserver.StartStandby(t, primary))
	source = strings.Replace(source, primary.Addr, pgpool.Addr, 1)
	redis := testserver.StartRedis(t, testserver.RedisOptions{})

	for _, sample := range samples {
		t.Run(sample.name, func(t *testing.T) {
			r := startCaller(t, sample, db, source, redis, "")
			for order, want := range map[string][]outcome{"printed": {committed}, "careless": {failed}, "stray": {committed, failed}} {
				if order == "stray" && !slices.Contains(sample.copies, order) {
					continue
				}
				const commits = "SELECT count(*) FROM commits"
				before := r.number(commits)
				if got := (outcome{r.ask(order), r.number(commits) - before}); !slices.Contains(want, got) {
					t.Errorf("%s: got %+v, want one of %+v", order, got, want)
				}
			}
		})
	}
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
		"DJANGO_VIEW="+change(t, blocks(t, "guides/django.md", "python", "# shop/views.py")[0], "from .models import Counter", "", "from .locks import locks", ""),
		"TENANT_LISTENER="+change(t, blocks(t, "guides/python.md", "python", "from sqlalchemy import event")[0], "db.session", "sessions"))
	output(t, cmd)
}

func onPostgres(t *testing.T) (*sql.DB, string) { return emptyDatabase(t, fencesql.PostgreSQL, "UTF8") }

// A transactionSample is a locked transaction of the manual, inside a caller for a sampleRun. Only its
// time limits are longer than the printed ones, so that a slow machine reaches none.
type transactionSample struct {
	name        string
	key         string // begins with the table that the sample changes
	hangUp      hangUpKind
	lacksLimits bool     // pawl sets no timeouts with its library
	copies      []string // the optional orders of its caller
	command     func(*testing.T) *exec.Cmd
}

const (
	sampleLimit = 2 * time.Second
	failingSQL  = "SELECT 1 / 0"
)

func goTransactions() []transactionSample {
	sample := func(name, key, page string, changes ...string) transactionSample {
		return goTransaction(name, key, func(t *testing.T) string {
			all := blocks(t, page, "go", "guard := fencesql")
			return change(t, all[0], changes...)
		})
	}
	return []transactionSample{
		sample("Go", "invoice/42", "guides/fencing.md"),
		sample("Go multi", "account/1", "guides/fencing-sql.md"),
		sample("Go pgx", "invoice/42", "guides/fencing.md", "fencesql.New(db, fencesql.PostgreSQL)", "fencesql.NewPgx(pool)", "*sql.Tx", "pgx.Tx", "ExecContext", "Exec"),
	}
}

func goTransaction(name, key string, code func(*testing.T) string) transactionSample {
	return transactionSample{name: name, key: key, hangUp: endsTheWork, copies: []string{"impatient"}, command: func(t *testing.T) *exec.Cmd {
		printed := change(t, code(t), "5 * time.Second", "time.Hour", "MaxHold: time.Minute", "MaxHold: time.Hour")
		write := regexp.MustCompile(`.*(tx\.\w+)\(ctx, "UPDATE .*\n`).FindStringSubmatch(printed)
		careless := change(t, printed, write[0], write[0]+fmt.Sprintf("%s(ctx, %q)\n", write[1], failingSQL))
		limited := change(t, printed, "MaxHold: time.Hour", fmt.Sprint("MaxHold: ", sampleLimit.Nanoseconds()))
		impatient := change(t, printed, "Wait: time.Hour", "Wait: 100 * time.Millisecond")
		program := change(t, callerCode(t, "main.go.txt"), "PRINTED", printed, "CARELESS", careless, "LIMITED", limited, "IMPATIENT", impatient)
		return exec.CommandContext(t.Context(), buildGoSample(t, program), "0")
	}}
}

func nodeTransactions() []transactionSample {
	const update = `await tx.query("UPDATE account SET balance = balance + 10 WHERE id = $1", [id]);`
	// The other libraries get the node-postgres sample, with their own way to send its statement.
	adapted := func(name, send string) transactionSample {
		return nodeTransaction(name, "guides/fencing.md", "deposit", send, update, fmt.Sprintf(send, "UPDATE account SET balance = balance + 10")+";")
	}
	return []transactionSample{
		nodeTransaction("TypeORM", "guides/fencing-sql.md", "deposit", "await tx.query(%q)"),
		nodeTransaction("node-postgres", "guides/fencing.md", "deposit", "await tx.query(%q)"),
		adapted("Knex", "await tx.raw(%q)"),
		adapted("Kysely", `await require("kysely").sql.raw(%q).execute(tx)`),
		adapted("Drizzle", "await tx.execute(%q)"),
		adapted("Sequelize", "await db.query(%q, { transaction: tx })"),
	}
}

// nodeTransaction returns a function of the manual. send is the format of the code that sends a statement.
func nodeTransaction(name, page, function, send string, changes ...string) transactionSample {
	lacksLimits := name == "Kysely" || name == "Drizzle"
	copies := []string{"stray", "branching", "overlapping", "impatient", "hanging"}
	return transactionSample{name: name, key: "account/1", hangUp: endsTheWait, lacksLimits: lacksLimits, copies: copies, command: func(t *testing.T) *exec.Cmd {
		printed := change(t, blocks(t, page, "js", "function "+function)[0], changes...)
		printed = change(t, printed, "waitMs: 20_000, maxHoldMs: 30_000", "waitMs: 600_000, maxHoldMs: 600_000, signal: hangUp.signal")
		write := regexp.MustCompile(`(tx.save|tx.account.update|UPDATE).*\n`).FindString(printed)
		afterWrite := func(code string, statements ...any) string {
			for i, statement := range statements {
				statements[i] = fmt.Sprintf(send, statement)
			}
			return change(t, printed, write, write+fmt.Sprintf(code, statements...)+"\n")
		}
		cmd := newest(t, nodeModule(t, change(t, callerCode(t, "caller.mjs.txt"), "LIBRARY", name, "PRINTED", printed,
			"CARELESS", afterWrite("%s.catch(() => {});", failingSQL),
			"STRAY", afterWrite("begin(async () => { %s; %s; }).catch(() => {});", "SELECT 1", failingSQL),
			"BRANCHING", afterWrite("await Promise.all([decline(), begin(async () => { await sleep(50); %s; })]);", "UPDATE account SET balance = 0"),
			"HANGING", afterWrite("await hang();"),
			"IMPATIENT", change(t, printed, "waitMs: 600_000", "waitMs: 100"),
			"LIMITED", change(t, printed, "maxHoldMs: 600_000", fmt.Sprint("maxHoldMs: ", sampleLimit.Milliseconds())))))
		cmd.Env = append(cmd.Env, "NODE_MODULES="+npmPackage(t, "clients-orms", ""))
		return cmd
	}}
}

func pythonTransactions(which string) []transactionSample {
	sample := func(name, key, page, begin, send string, changes ...string) transactionSample {
		hangUp, copies, hang := cannotHangUp, []string{"impatient", "hanging"}, "hang()"
		if strings.HasPrefix(send, "await") {
			hangUp, copies, hang = endsTheTask, append(copies, "stray", "branching"), "await hang_async()"
		}
		return transactionSample{name: name, key: key, hangUp: hangUp, copies: copies, command: func(t *testing.T) *exec.Cmd {
			printed := change(t, blocks(t, page, "python", begin)[0], changes...)
			if name == "request_session" {
				printed = withoutFlask(t, printed)
			}
			printed = regexp.MustCompile(`wait=\d+, max_hold=\d+`).ReplaceAllString(printed, "wait=600, max_hold=600")
			work := regexp.MustCompile(`(?m)(^ {8}.*\n)+`).FindString(printed)
			afterWork := func(lines ...string) string {
				return change(t, printed, work, work+"        "+strings.Join(lines, "\n        ")+"\n")
			}
			sending := func(statement string) string { return fmt.Sprintf(send, statement) }

			return python(t, which, "sample_caller.py", name,
				"printed", printed,
				"careless", afterWork("with suppress(Exception): "+sending(failingSQL)),
				"limited", change(t, printed, "max_hold=600", fmt.Sprint("max_hold=", sampleLimit.Seconds())),
				"impatient", change(t, printed, "wait=600", "wait=0.1"),
				"hanging", afterWork(sending("SELECT 1"), hang),
				"stray", afterWork(sending("SELECT 1"), "async def stray():", "    "+sending(failingSQL), "start(stray(), locals())"),
				"branching", afterWork("async def branch():", "    await sleep(0.05)", "    "+sending("UPDATE account SET balance = 0"), "start(branch(), locals())", "raise ValueError"))
		}}
	}
	return []transactionSample{
		sample("engine", "invoice/42", "start/python.md", "# billing.py", "db.execute(text(%q))"),
		sample("session", "account/1", "guides/fencing.md", "from sqlalchemy", "session.flush(); session.execute(text(%q))"),
		sample("request_session", "account/1", "guides/python.md", "# shop.py", "db.session.flush(); db.session.execute(text(%q))"),
		sample("async_session", "account/1", "guides/fencing.md", "from sqlalchemy", "await session.flush(); await session.execute(text(%q))",
			"(engine)", "(engine, class_=AsyncSession)", "def ", "async def ", "with ", "async with ", "session.get", "await session.get"),
		sample("django", "counter/1", "guides/django.md", "# shop/views.py", "connection.cursor().execute(%q)",
			"from .models import Counter", "", "from .locks import locks", "", `{pk}")`, `{pk}", wait=5, max_hold=20)`),
		sample("psycopg", "account/1", "guides/fencing-sql.md", "def deposit", "db.execute(%q)"),
		sample("async_psycopg", "account/1", "guides/fencing-sql.md", "def deposit", "await db.execute(%q)",
			"def ", "async def ", "with ", "async with ", "db.execute", "await db.execute"),
		sample("asyncpg", "account/1", "guides/fencing-sql.md", "async def deposit", "await db.execute(%q)"),
	}
}

// withoutFlask returns the guide's handler as a function that deposits 10, as the other samples do.
func withoutFlask(t *testing.T, shop string) string {
	handler := shop[strings.Index(shop, "def spend"):strings.Index(shop, "@app.errorhandler")]
	return change(t, handler, "(id, amount)", "(locks, db, id, amount=-10)", "db.get_or_404(Wallet", "db.session.get(Account",
		`wallet/{wallet.id}"`, `account/{wallet.id}", wait=5, max_hold=20`)
}

func printedTimeouts(t *testing.T) string {
	return change(t, blocks(t, "reference/transactions.md", "sql", "SELECT set_config")[0], "15s", sampleLimit.String())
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

func TestThePostgreSQLSampleOfNodesStartPage(t *testing.T) {
	t.Parallel()
	db, source := onPostgres(t)
	_, err := db.Exec(sampleTables)
	must(t, err)

	const call = `import { createRequire } from "node:module";
		import { fenceTable, MemoryClient } from "pawlock";
		const pool = new (createRequire(%q)("pg").Pool)({ connectionString: %q });
		await pool.query(fenceTable("postgres"));
		await pay(new MemoryClient(), pool, 42).finally(() => pool.end());`
	output(t, nodeModule(t, blocks(t, "start/node.md", "js", "function pay")[0]+fmt.Sprintf(call, npmPackage(t, "clients-orms", ""), source)))

	var paid bool
	if err := db.QueryRow("SELECT paid FROM invoice").Scan(&paid); !paid {
		t.Errorf("got an unpaid invoice and %v, want a paid one", err)
	}
}

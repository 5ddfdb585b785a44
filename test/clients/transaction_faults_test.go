package clients

import (
	"database/sql"
	"fmt"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	library "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// An outcome is what a sample has told its caller, and how often the database has committed.
type outcome struct {
	told    string
	commits int
}

var (
	committed  = outcome{"success", 1}
	lockFailed = outcome{"lock-error", 0}
	failed     = outcome{"error", 0}
	cancelled  = outcome{"cancelled", 0}
)

// A hangUpKind is what a caller's cancellation interrupts.
type hangUpKind int

const (
	cannotHangUp hangUpKind = iota // a Python thread
	endsTheWait                    // Node's signal
	endsTheWork                    // Go's context
	endsTheTask                    // asyncio, in which even a committed task ends as cancelled
)

// transactionFaults must hold for every sample. No row allows a success without a commit, or a lock
// error with one.
var transactionFaults = []struct {
	name        string
	run         func(*sampleRun) (told string)
	want        []outcome
	afterHangUp map[hangUpKind][]outcome // replaces want
	needsLimits bool
	needs       string // an order that only some callers have
}{
	{name: "no fault", run: asking("printed"), want: []outcome{committed}},
	{name: "a caught SQL error", run: asking("careless"), want: []outcome{failed}},
	{name: "a refused commit", run: refuseCommit, want: []outcome{failed}},

	{name: "a SQL error that the work does not await", run: asking("stray"), needs: "stray", want: []outcome{committed, failed}},
	{name: "a write after another branch has failed", run: asking("branching"), needs: "branching", want: []outcome{failed}},
	{name: "an overlapping call that fails", run: asking("overlapping"), needs: "overlapping", want: []outcome{committed, failed}},

	{name: "a loss before the work", run: strike(atFence, eraseLocks, noticeLoss), want: []outcome{lockFailed}},
	{name: "a loss in the work", run: strike(atWrite, eraseLocks, noticeLoss), want: []outcome{lockFailed}},
	{name: "a loss in the commit", run: strike(atCommit, eraseLocks, noticeLoss), want: []outcome{committed}},
	{name: "a loss that the release finds", run: strike(atCommit, eraseLocks), want: []outcome{committed}},

	{name: "a hang-up before the work", run: strike(atFence, hangUp), afterHangUp: hangUpBeforeTheCommit},
	{name: "a hang-up in the work", run: strike(atWrite, hangUp), afterHangUp: hangUpBeforeTheCommit},
	{name: "a hang-up in the commit", run: strike(atCommit, hangUp), afterHangUp: map[hangUpKind][]outcome{
		endsTheWait: {committed},
		endsTheWork: {committed},
		endsTheTask: {committed, cancelled, {"cancelled", 1}},
	}},

	{name: "a close before the work", run: strike(atFence, closeClient), want: []outcome{lockFailed}},
	{name: "a close in the work", run: strike(atWrite, closeClient), want: []outcome{lockFailed}},
	{name: "a close in the commit", run: strike(atCommit, closeClient), want: []outcome{committed}},

	{name: "a broken connection before the work", run: strike(atFence, dropConnection), want: []outcome{failed}},
	{name: "a broken connection in the work", run: strike(atWrite, dropConnection), want: []outcome{failed}},
	{name: "a broken connection in the commit", run: strike(atCommit, dropConnection), want: []outcome{{"error", 1}}},
	{name: "a broken connection and a loss in the commit", run: strike(atCommit, eraseLocks, noticeLoss, dropConnection), want: []outcome{{"error", 1}}},

	{name: "a row that stays blocked", run: blockRow, needs: "impatient", want: []outcome{lockFailed}},
	{name: "a loss while the work hangs", run: loseHungWork, needs: "hanging", want: []outcome{lockFailed}},
	{name: "a frozen holder", run: freezeHolder, needsLimits: true, want: []outcome{lockFailed, failed}},
}

var hangUpBeforeTheCommit = map[hangUpKind][]outcome{endsTheWait: {committed}, endsTheWork: {cancelled}, endsTheTask: {cancelled}}

func testTransactionFaults(t *testing.T, samples []transactionSample, open func(*testing.T) (*sql.DB, string)) {
	for _, sample := range samples {
		t.Run(sample.name, func(t *testing.T) {
			t.Parallel()
			r := startSampleRun(t, sample, open)
			for _, fault := range transactionFaults {
				want := fault.want
				if fault.afterHangUp != nil {
					want = fault.afterHangUp[sample.hangUp]
				}
				lacksLimits := fault.needsLimits && sample.lacksLimits
				lacksOrder := fault.needs != "" && !slices.Contains(sample.copies, fault.needs)
				if want == nil || lacksLimits || lacksOrder {
					continue
				}

				const commits = "SELECT count(*) FROM commits"
				before, told := r.number(commits), fault.run(r)
				// This call's fence waits for the earlier transaction, so the count after it is final.
				if next := r.ask("printed"); next != "success" {
					t.Fatalf("after %s: got %s for the next call, want success", fault.name, next)
				}
				if got := (outcome{told, r.number(commits) - before - 1}); !slices.Contains(want, got) {
					t.Errorf("%s: got %+v, want one of %+v", fault.name, got, want)
				}
			}
		})
	}
}

func asking(order string) func(*sampleRun) string {
	return func(r *sampleRun) string { return r.ask(order) }
}

// refuseCommit also checks that the caller gets the database's own error.
func refuseCommit(r *sampleRun) string {
	const refusal = "the test refuses this commit"
	_, err := r.db.Exec(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			RAISE serialization_failure USING MESSAGE = '` + refusal + `';
		END $$;
		CREATE TRIGGER refuse AFTER INSERT ON commits FOR EACH ROW EXECUTE FUNCTION refuse()`)
	must(r.t, err)

	told := r.ask("printed")
	r.caller.await(refusal)
	_, err = r.db.Exec("DROP TRIGGER refuse ON commits")
	must(r.t, err)
	return told
}

// strike returns a run in which faults occur while the database pauses the transaction.
func strike(at pausePoint, faults ...func(*sampleRun)) func(*sampleRun) string {
	return func(r *sampleRun) string {
		resume := r.pause(at)
		call := r.order("printed")
		if !r.reachesPause(call) {
			r.t.Fatalf("got %s before the fault", r.response(call))
		}
		for _, fault := range faults {
			fault(r)
		}
		resume()
		polltest.Until(r.t, "the transaction has ended", func() bool {
			return r.number(fmt.Sprintf("SELECT pg_try_advisory_xact_lock(%d)::int", at)) == 1
		})
		r.proxy.Heal()
		return r.await(call)
	}
}

func eraseLocks(r *sampleRun)  { r.redis.Do("DEL", "lock:"+r.key, "lock:account/2") } // the second key of the multi
func hangUp(r *sampleRun)      { r.ask("hang-up") }
func closeClient(r *sampleRun) { r.ask("close") }

// dropConnection also holds back new connections until the transaction has ended. pgx sends a cancel
// request when its connection breaks, and that could abort the commit just after the pause.
func dropConnection(r *sampleRun) {
	r.proxy.Blackhole()
	r.proxy.Cut()
}

func noticeLoss(r *sampleRun) {
	if got := r.ask("renew"); got != "lock-error" {
		r.t.Fatalf("got %s for the renewal of an erased lock, want lock-error", got)
	}
}

// blockRow keeps the fence's row locked until the call has ended, as the transaction of a frozen holder would.
func blockRow(r *sampleRun) string {
	frozen := r.passFence()
	told := r.ask("impatient")
	must(r.t, frozen.Rollback())
	return told
}

// loseHungWork wakes the work only after the next holder has passed the fence.
func loseHungWork(r *sampleRun) string {
	call := r.order("hanging")
	r.ask("await-hang")
	eraseLocks(r)
	noticeLoss(r)
	must(r.t, r.passFence().Rollback())
	r.ask("wake")
	return r.await(call)
}

// passFence returns the open transaction of a later holder.
func (r *sampleRun) passFence() *sql.Tx {
	ctx, _ := polltest.WhileMoving(r.t)
	tx, err := r.db.BeginTx(r.t.Context(), nil)
	must(r.t, err)
	if err := fencesql.Check(ctx, tx, fencesql.PostgreSQL, r.key, library.Token{Key: r.key, Number: 1 << 52}); err != nil {
		r.t.Fatalf("got %v for the next holder, want that the earlier transaction frees its row", err)
	}
	return tx
}

// freezeHolder stops the caller between two statements, until the next holder has passed the fence.
func freezeHolder(r *sampleRun) string {
	t, resume := r.t, r.pause(atWrite)
	var call int
	polltest.Until(t, "the holder writes within its limit", func() bool {
		began := time.Now()
		call = r.order("limited")
		paused := r.reachesPause(call)
		if !paused && time.Since(began) < sampleLimit {
			t.Fatalf("got %s before the freeze", r.response(call))
		}
		return paused
	})
	must(t, syscall.Kill(r.pid, syscall.SIGSTOP))
	polltest.Until(t, "the holder has stopped", func() bool {
		return strings.Contains(output(t, exec.Command("ps", "-o", "stat=", "-p", strconv.Itoa(r.pid))), "T")
	})
	resume()
	eraseLocks(r)

	must(t, r.passFence().Rollback())
	must(t, syscall.Kill(r.pid, syscall.SIGCONT))
	return r.await(call)
}

// A sampleRun is a caller of one sample, on a database that counts its commits and can pause them.
//
// The callers are sample_caller.py, and those in testdata/callers. They read numbered orders, and run them
// concurrently. Each response has the number, and success, lock-error, cancelled or error. The orders:
//
//	printed   calls the sample
//	careless  calls a copy whose work catches a SQL error
//	limited   calls a copy whose maximum hold is sampleLimit
//	renew     renews the latest lease
//	hang-up   cancels the latest call
//	close     begins to close the client, and responds when the latest lease is lost. Later calls get a new one
//
// A sample's copies say which of these its caller has too:
//
//	stray        calls a copy whose work starts a failing statement, and catches its error, but does not await it
//	branching    calls a copy whose work fails while another branch has yet to write. It responds after that branch
//	overlapping  calls the sample while a call on another key begins and fails
//	impatient    calls a copy whose wait limit is 100 ms
//	hanging      calls a copy whose work hangs after its write. await-hang responds at that point, and wake ends it
type sampleRun struct {
	t      *testing.T
	db     *sql.DB
	redis  *testserver.Redis
	proxy  *testserver.Proxy // between the caller and the database
	key    string
	caller *script
	pid    int
	orders int
}

// Each sample changes one row of one of these tables, which gets the triggers.
const sampleTables = `
CREATE TABLE invoice AS SELECT 42 AS id, false AS paid;
CREATE TABLE account AS SELECT 1 AS id, 0 AS balance;
CREATE TABLE counter AS SELECT 1 AS id, 0 AS value;`

const pauseAtFence = `;
CREATE TRIGGER at_fence AFTER INSERT OR UPDATE ON pawl_fence FOR EACH ROW EXECUTE FUNCTION pause(%d)`

func startSampleRun(t *testing.T, sample transactionSample, open func(*testing.T) (*sql.DB, string)) *sampleRun {
	db, source := open(t)
	createSampleTables(t, db, sample.key)
	return startCaller(t, sample, db, source, testserver.StartRedis(t, testserver.RedisOptions{}), "")
}

func createSampleTables(t *testing.T, db *sql.DB, key string) {
	table, _, _ := strings.Cut(key, "/")
	triggers := change(t, fmt.Sprintf(pauseTriggers+pauseAtFence, atWrite, atCommit, atFence), "ON counter", "ON "+table)
	_, err := db.Exec(fencesql.Migration(fencesql.PostgreSQL) + sampleTables + triggers)
	must(t, err)
}

// startCaller starts the caller of sample on the database at source. query ends the URL of redis.
func startCaller(t *testing.T, sample transactionSample, db *sql.DB, source string, redis *testserver.Redis, query string) *sampleRun {
	address, err := url.Parse(source)
	must(t, err)
	r := &sampleRun{t: t, db: db, key: sample.key, redis: redis, proxy: testserver.StartProxy(t, address.Host)}
	address.Host = r.proxy.Addr

	cmd := sample.command(t)
	cmd.Env = append(cmd.Environ(), "REDIS_URL=redis://"+redis.Addr+query, "DATABASE_URL="+address.String())
	r.caller = startScript(t, cmd)
	r.pid = cmd.Process.Pid
	return r
}

func (r *sampleRun) pause(at pausePoint) (resume func()) {
	tx, err := r.db.BeginTx(r.t.Context(), nil)
	must(r.t, err)
	_, err = tx.Exec("SELECT pg_advisory_xact_lock($1)", int(at))
	must(r.t, err)
	return func() { must(r.t, tx.Commit()) }
}

// reachesPause waits until a call is paused or has ended, and reports whether it is paused.
func (r *sampleRun) reachesPause(call int) (paused bool) {
	polltest.Until(r.t, "the holder is paused", func() bool {
		paused = r.number("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'") > 0
		return paused || r.response(call) != "" || r.caller.ended.Load()
	})
	return paused
}

func (r *sampleRun) ask(order string) string { return r.await(r.order(order)) }

func (r *sampleRun) order(order string) (call int) {
	r.orders++
	fmt.Fprintln(r.caller.input, r.orders, order)
	return r.orders
}

func (r *sampleRun) await(call int) string {
	polltest.Until(r.t, "a response", func() bool { return r.response(call) != "" || r.caller.ended.Load() })
	if r.caller.ended.Load() {
		r.t.Fatalf("the caller has crashed: %v", r.caller.err)
	}
	return r.response(call)
}

// response returns the result of a call, or "" while it runs.
func (r *sampleRun) response(call int) string {
	match := regexp.MustCompile(fmt.Sprintf(`<%d ([a-z-]+)>`, call)).FindStringSubmatch(r.caller.out.String())
	if match == nil {
		return ""
	}
	return match[1]
}

func (r *sampleRun) number(query string) (n int) {
	r.t.Helper()
	must(r.t, r.db.QueryRow(query).Scan(&n))
	return n
}

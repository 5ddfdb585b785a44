package clients

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// faultTTL is also the services' maximum hold. It leaves enough time for a freeze of 3 s.
const faultTTL = 10 * time.Second

// goWithoutTransact returns the replacements that make examples/gohttp run body under Lock.Do,
// instead of calling Transact.
func goWithoutTransact(body string) []string {
	return []string{
		"s.guard.Transact(", "s.byHand(",
		"type service struct {", "type service struct {\ndb *pgxpool.Pool",
		"service{locks,", "service{db, locks,",
		"func respond(", `func (s service) byHand(ctx context.Context, lock *pawl.Lock, work func(context.Context, pgx.Tx) error) error {
	return lock.Do(ctx, func(ctx context.Context, lease *pawl.Lease) error {
		` + body + `
	})
}

func respond(`,
	}
}

const (
	goUnfenced = "return pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error { return work(ctx, tx) })"
	goFenced   = `return pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
	return cmp.Or(fencesql.CheckPgx(ctx, tx, lease.Key(), lease.Token()), work(ctx, tx))
})`
)

// The ways in which a service can fail a case.
var (
	errLostUpdate = errors.New("an update is lost")
	errResponse   = errors.New("a response is wrong")
	errBlocked    = errors.New("the key is blocked")
	errMetrics    = errors.New("the metrics are incomplete")
)

// faultCases must hold in every service. As a control, a case must fail with want after the
// replacements in one service's code.
var faultCases = []struct {
	name         string
	run          func(*faultRun) error
	control      string
	replacements []string
	want         error
}{
	{"hang-ups", hangUpDuringTheCommit, "gohttp", goWithoutTransact(goUnfenced), errLostUpdate},
	{"restart", restartRedis, "gohttp", goWithoutTransact("ctx = context.WithoutCancel(ctx)\n" + goFenced), errResponse},
	{"slow commit", loseTheLockDuringTheCommit, "gohttp", goWithoutTransact(goFenced), errResponse},
	{name: "failed commit", run: failTheCommitAfterALoss},
	{"freeze", freezeBetweenStatements, "gohttp", []string{", MaxHold: ttl", ""}, errBlocked},
	{"metrics", scrapeAllWorkers, "fastapi", []string{`"PROMETHEUS_MULTIPROC_DIR" in os.environ`, "False"}, errMetrics},
}

func testFaults(t *testing.T, e example) {
	t.Run("faults", func(t *testing.T) {
		r := startFaultRun(t, e)
		for _, c := range faultCases {
			if err := c.run(r); err != nil {
				t.Fatalf("%s: %v", c.name, err)
			}
			_, err := r.db.Exec("TRUNCATE commits; DELETE FROM counter")
			must(t, err)
		}
	})
	for _, c := range faultCases {
		if c.control != e.name {
			continue
		}
		t.Run("control of "+c.name, func(t *testing.T) {
			r := startFaultRun(t, e.edited(t, c.replacements...))
			r.isControl = true
			if err := c.run(r); !errors.Is(err, c.want) {
				t.Errorf("got %v, want that %v", err, c.want)
			}
		})
	}
}

func hangUpDuringTheCommit(r *faultRun) error {
	ctx, hangUp := context.WithCancel(r.t.Context())
	defer hangUp()
	_, resume := r.pauseHolder(ctx, atCommit)
	r.call(ctx, requests/2-1, 1, r.a, r.b)
	patient := r.call(r.t.Context(), requests/2, 1, r.a, r.b)
	r.awaitWaiters(requests - 1)
	hangUp()
	time.Sleep(time.Second) // for a faulty service to release the lock
	if r.isControl {
		polltest.Until(r.t, "the next holder has read", func() bool { return r.blockedOn("transactionid") > 0 })
	}
	resume()
	if got := countOK(patient); got != len(patient) {
		return fmt.Errorf("%w: %d of the %d remaining callers got 200", errResponse, got, len(patient))
	}
	polltest.Until(r.t, "the abandoned requests have finished", func() bool { return r.metric("pawl_waiting")+r.metric("pawl_held") == 0 })
	return r.checkUpdates()
}

// restartRedis lets the holder commit immediately, so that it usually learns of its loss from the release.
func restartRedis(r *faultRun) error { return restartDuringTheCommit(r, func() {}) }

func loseTheLockDuringTheCommit(r *faultRun) error {
	before := r.metric("pawl_lost_total")
	return restartDuringTheCommit(r, func() {
		polltest.Until(r.t, "both holders notice the loss", func() bool { return r.metric("pawl_lost_total") >= before+2 })
		time.Sleep(500 * time.Millisecond) // for a faulty service to abandon the commit
	})
}

func restartDuringTheCommit(r *faultRun, beforeResuming func()) error {
	holder, resume := r.pauseHolder(r.t.Context(), atCommit)
	others := r.call(r.t.Context(), requests-1, 2, r.a, r.b) // a waiter for the first key could get it without a release
	r.awaitWaiters(requests - 2)
	r.redis.Kill()
	r.redis.Start()
	beforeResuming()
	resume()
	if got := <-holder; got != "200" {
		return fmt.Errorf("%w: got %q for a committed write", errResponse, got)
	}
	return r.checkCommits(1 + countOK(others))
}

// A service can't know whether a commit on a broken connection has succeeded, so it must not blame the lock.
func failTheCommitAfterALoss(r *faultRun) error {
	holder, resume := r.pauseHolder(r.t.Context(), atCommit)
	defer resume()
	r.redis.Do("DEL", "lock:counter/1")
	r.number("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'")
	if got := <-holder; !strings.HasPrefix(got, "500") {
		return fmt.Errorf("%w: got %q for an unknown outcome, want 500", errResponse, got)
	}
	return nil
}

func freezeBetweenStatements(r *faultRun) error {
	holder, resume := r.pauseHolder(r.t.Context(), atWrite)
	frozen, healthy := r.call(r.t.Context(), requests/2-1, 1, r.a), r.call(r.t.Context(), requests/2, 1, r.b)
	r.awaitWaiters(requests - 1)
	thaw := r.a.freeze()
	resume()
	err := r.awaitCounter(len(healthy), 2*faultTTL) // the second TTL allows for a slow machine
	thaw()
	if err != nil {
		return err
	}
	if got := <-holder; !strings.HasPrefix(got, "50") {
		return fmt.Errorf("%w: got %q from the frozen holder", errResponse, got)
	}
	return r.checkCommits(countOK(slices.Concat(frozen, healthy)))
}

func scrapeAllWorkers(r *faultRun) error {
	workers := 2
	if r.example.name == "fastapi" { // the others have one worker per port
		r.a = r.start("WEB_CONCURRENCY=2", "UVICORN_TIMEOUT_WORKER_HEALTHCHECK=600")
		polltest.Until(r.t, "both workers have started", func() bool { return strings.Count(r.a.out.String(), "startup complete") == 2 })
		workers++
	}
	// Each worker has taken this lock once, whereas one worker might get all requests.
	const schema = `pawl_acquire_total{class="schema",result="acquired"}`
	locksSchema := r.example.name != "gohttp" // which uses an advisory lock
	if got := r.a.metric(schema) + r.b.metric(schema); locksSchema && got != workers {
		return fmt.Errorf("%w: got %d of %d workers", errMetrics, got, workers)
	}
	before := r.metric("pawl_acquire_total")
	succeeded := countOK(r.call(r.t.Context(), requests, 1, r.a, r.b))
	if got := r.metric("pawl_acquire_total") - before; got != requests {
		return fmt.Errorf("%w: got %d of %d acquires", errMetrics, got, requests)
	}
	return r.checkCommits(succeeded)
}

func testLossCancelsTheStatement(t *testing.T, e example) {
	r := startFaultRun(t, e)
	holder, resume := r.pauseHolder(t.Context(), atWrite)
	r.forceRelease(1)
	polltest.Until(t, "the holder responds", func() bool { return len(holder) > 0 })
	resume()
	wantResponse(t, holder, "503 lock lost or unavailable")
	wantResponse(t, r.b.increment(1), "200")
	must(t, r.checkCommits(1))
}

// testHangUpAdvice adds the lines that the overload guide teaches to the unfenced control of the hang-ups.
func testHangUpAdvice(t *testing.T, e example) {
	taught := regexp.MustCompile(`(?s)ctx = lease.*defer cancel\(\)`).FindString(blocks(t, "guides/overload.md", "go", "lock := ")[0])
	taught = change(t, taught, "8*time.Second", "time.Minute")
	e = e.edited(t, goWithoutTransact(taught+"\n"+goUnfenced)...)
	must(t, hangUpDuringTheCommit(startFaultRun(t, e)))
}

// A faultRun is two processes of a service, on a database that counts their commits and can pause them.
type faultRun struct {
	*deployment
	a, b      *service
	isControl bool
}

// A pausePoint is the ID of an advisory lock that each transaction needs at that point.
type pausePoint int

const (
	atWrite pausePoint = iota + 1
	atCommit
	atFence
)

// pauseTriggers stand in for a slow disk, so neither a cancel request nor a timeout interrupts them.
const pauseTriggers = `
CREATE TABLE commits ();
CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	PERFORM set_config('transaction_timeout', '0', true) WHERE current_setting('transaction_timeout', true) IS NOT NULL;
	IF tg_name = 'at_commit' THEN INSERT INTO commits DEFAULT VALUES; END IF;
	LOOP BEGIN
		PERFORM pg_advisory_xact_lock_shared(tg_argv[0]::int);
		RETURN NULL;
	EXCEPTION WHEN query_canceled OR lock_not_available THEN END; END LOOP;
END $$;
CREATE TRIGGER at_write AFTER INSERT OR UPDATE ON counter FOR EACH ROW EXECUTE FUNCTION pause(%d);
CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT OR UPDATE ON counter INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pause(%d)`

func startFaultRun(t *testing.T, e example) *faultRun {
	d, ttl := e.deploy(t), fmt.Sprint("TTL_SECONDS=", faultTTL.Seconds())
	r := &faultRun{deployment: d, a: d.start(ttl), b: d.start(ttl)}
	_, err := d.db.Exec(fmt.Sprintf(pauseTriggers, atWrite, atCommit))
	must(t, err)
	return r
}

// pauseHolder makes all transactions wait at a point, and returns when a's request for counter 1 is there.
func (r *faultRun) pauseHolder(ctx context.Context, at pausePoint) (response <-chan string, resume func()) {
	r.t.Helper()
	tx, err := r.db.BeginTx(r.t.Context(), nil)
	must(r.t, err)
	_, err = tx.Exec("SELECT pg_advisory_xact_lock($1)", int(at))
	must(r.t, err)
	response = r.call(ctx, 1, 1, r.a)[0]
	polltest.Until(r.t, "the holder is paused", func() bool { return r.blockedOn("advisory") == 1 })
	return response, func() { must(r.t, tx.Commit()) }
}

// call spreads n concurrent requests for a counter over services.
func (r *faultRun) call(ctx context.Context, n, id int, services ...*service) (responses []<-chan string) {
	for i := range n {
		responses = append(responses, services[i%len(services)].postUntil(ctx, fmt.Sprintf("/counters/%d/increment", id)))
	}
	return responses
}

// blockedOn returns how many sessions wait for that type of PostgreSQL lock.
func (r *faultRun) blockedOn(lockType string) int {
	return r.number("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = $1", lockType)
}

// metric returns a metric of the counters' locks, summed over both processes.
func (r *faultRun) metric(name string) int {
	prefix := name + `{class="counter"`
	return r.a.metric(prefix) + r.b.metric(prefix)
}

// awaitWaiters returns when n requests wait for a lock, and the others are paused.
func (r *faultRun) awaitWaiters(n int) {
	r.t.Helper()
	polltest.Until(r.t, "the callers wait", func() bool { return r.blockedOn("advisory") == requests-n && r.metric("pawl_waiting") == n })
}

// awaitCounter waits until counter 1 reaches want. It fails if the counter stalls for more than limit
// in total. Gaps of less than a second between commits don't count.
func (r *faultRun) awaitCounter(want int, limit time.Duration) error {
	var stalled time.Duration
	for value, changed := 0, time.Now(); value < want; time.Sleep(50 * time.Millisecond) {
		gap, latest := time.Since(changed).Truncate(time.Second), r.counter(1)
		if latest > value {
			value, changed, stalled = latest, time.Now(), stalled+gap
		} else if stalled+gap >= limit {
			return fmt.Errorf("%w for %v, after %d of %d commits", errBlocked, limit, value, want)
		}
	}
	r.t.Logf("the key was blocked for %v, with a TTL of %v", stalled, faultTTL)
	return nil
}

// checkCommits checks that only the successful requests have committed, and that no update is lost.
func (r *faultRun) checkCommits(succeeded int) error {
	if commits := r.number("SELECT count(*) FROM commits"); commits != succeeded {
		return fmt.Errorf("%w: got status 200 %d times, for %d commits", errResponse, succeeded, commits)
	}
	return r.checkUpdates()
}

func (r *faultRun) checkUpdates() error {
	if lost := r.number("SELECT (SELECT count(*) FROM commits) - sum(value) FROM counter"); lost != 0 {
		return fmt.Errorf("%w: the counters lack %d commits", errLostUpdate, lost)
	}
	return nil
}

func countOK(responses []<-chan string) (n int) {
	for _, response := range responses {
		if <-response == "200" {
			n++
		}
	}
	return n
}

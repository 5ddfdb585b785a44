package clients

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// requests is the number of concurrent requests for one counter.
const requests = 100

func TestTheGoExample(t *testing.T) {
	t.Parallel()
	e := goExample(t)
	t.Run("features", func(t *testing.T) { testExample(t, e) })
	testFaults(t, e)
	t.Run("cancellation", func(t *testing.T) { testLossCancelsTheStatement(t, e) })
	t.Run("quarantine", func(t *testing.T) { testStartDuringAQuarantine(t, e) })
	t.Run("advice for a hang-up", func(t *testing.T) { testHangUpAdvice(t, e) })
}

func testStartDuringAQuarantine(t *testing.T, e example) {
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
	service := e.deploy(t).start("REDIS_URL="+s.URL()+"?quarantine=1h&prefix=mutex:", "WAIT_SECONDS=1")
	wantResponse(t, service.increment(1), e.stale)
	polltest.Until(t, "the prefix is in quarantine", func() bool { return s.Servers[0].Do("EXISTS", "pawl.node:mutex:") == int64(1) })
}

func TestTheFastAPIExample(t *testing.T) {
	t.Parallel()
	e := fastAPIExample(t)
	t.Run("features", func(t *testing.T) { testExample(t, e) })
	testFaults(t, e)
	t.Run("mistakes", func(t *testing.T) { testFastAPIMistakes(t, e) })
	t.Run("nested lock", func(t *testing.T) { testFastAPINestedLock(t, e) })
	t.Run("hung job", func(t *testing.T) { testHungJob(t, e.edited(t, "HOLD_SECONDS = 60", "HOLD_SECONDS = 1")) })
}

func testFastAPIMistakes(t *testing.T, e example) {
	const (
		last  = `@app.get("/metrics")`
		begin = `locks.mutex(f"counter/{id}").transaction(sessions)`
	)
	// The guide's trap: the lock is a decorator, and a dependency commits.
	const decorated = `
async def committing_session():
    async with sessions.begin() as session:
        yield session

@app.post("/counters/{id}/decorated")
@locks.mutex("counter/{id}")
async def decorated(id: int, session: Annotated[AsyncSession, Depends(committing_session, scope="function")]):
    counter = await session.get_one(Counter, id)
    counter.value += 1
`
	testMistakes(t, e.edited(t,
		last, lockedRoute(t)+decorated+`
@app.post("/counters/{id}/unlocked")
`+change(t, e.excerpt(t, "async def increment", "\n\n\n"), begin, "sessions.begin()", "def increment", "def unlocked")+`
@app.post("/counters/{id}/unfenced")
`+change(t, e.excerpt(t, "async def increment", "\n\n\n"), ".transaction(sessions)", ", sessions.begin()", "def increment", "def unfenced")+"\n"+last,
		", due=tick", "",
	), "add", "decorated")
}

// lockedRoute returns the guide's dependency, and a route of the example that uses it.
func lockedRoute(t *testing.T) string {
	api := blocks(t, "guides/python.md", "python", "# api.py")[0]
	dependency := api[strings.Index(api, "async def locked_session"):strings.Index(api, "@app.post")]
	return `from fastapi import Depends
from sqlalchemy.ext.asyncio import AsyncSession
` + change(t, dependency, "wallet/", "counter/") + `
@app.post("/counters/{id}/add")
async def add(id: int, session: LockedSession):
    counter = await session.get_one(Counter, id)
    counter.value += 1
`
}

func TestTheNestJSExample(t *testing.T) {
	t.Parallel()
	e := nestJSExample(t)
	t.Run("features", func(t *testing.T) { testExample(t, e) })
	testFaults(t, e)
	t.Run("password", func(t *testing.T) {
		_, url := startProductionRedis(t)
		wantResponse(t, e.deploy(t).start("REDIS_URL="+url, "PAWL_PASSWORD=secret").increment(1), "200")
	})
	t.Run("edited", func(t *testing.T) { // Both tests use one copy, because each copy is compiled.
		e := e.edited(t, append(nestJSMistakes(t, e), "HOLD_MS = 60_000", "HOLD_MS = Number(process.env.HOLD_MS ?? 60_000)")...)
		t.Run("mistakes", func(t *testing.T) { testMistakes(t, e, "intercepted") })
		t.Run("bugs", func(t *testing.T) {
			s := e.deploy(t).start()
			wantResponse(t, s.post("/counters/1/hasty"), "500")
			wantResponse(t, s.post("/counters/2/nested"), "500 DeadlockError")
		})
		t.Run("hung job", func(t *testing.T) { testHungJob(t, e, "HOLD_MS=1000") })
	})
}

// testHungJob checks that a report that hangs stops renewing its lock.
func testHungJob(t *testing.T, e example, env ...string) {
	d := e.deploy(t)
	s := d.start(env...)
	defer d.blockWrites("report")()
	polltest.Until(t, "the job loses its lock", func() bool { return s.metric(`pawl_lost_total{class="report",reason="max-hold"`) > 0 })
}

// nestJSMistakes returns the replacements that prepare e for testMistakes.
func nestJSMistakes(t *testing.T, e example) []string {
	const last, begin = `  @Get("metrics")`, "this.locks.mutex(`counter/${id}`).transaction(this.db, \"postgres\", "
	interceptor := blocks(t, "reference/node.md", "ts", "import type")[0]
	// run gets the Observable, and must refuse it.
	hasty := change(t, interceptor[strings.Index(interceptor, "@Injectable"):], "LockInterceptor", "HastyInterceptor",
		"return from(", "return (", "lastValueFrom(next.handle())", "next.handle()")
	handler := e.excerpt(t, "  @Post(", "\n\n")
	unlocked := change(t, handler, begin, "this.db.transaction(")
	unfenced := change(t, handler, begin, "this.locks.mutex(`counter/${id}`).run(() => this.db.transaction(", "\n    });", "\n    }));")
	nested := change(t, handler, "const counter =", "await this.locks.mutex(`counter/${id}`, { waitMs: 1000 }).acquire();\nconst counter =")
	route := func(name, code string) string { return change(t, code, "increment", name) + "\n" }
	return []string{
		"@Controller()", `import { UseInterceptors } from "@nestjs/common";` + "\n" + interceptor + hasty + "@Controller()",
		last, route("unlocked", unlocked) + route("unfenced", unfenced) +
			"@UseInterceptors(LockInterceptor)" + route("intercepted", unlocked) + "@UseInterceptors(HastyInterceptor)" + route("hasty", unlocked) +
			route("nested", nested) + last,
		"{ due, maxHoldMs", "{ maxHoldMs",
	}
}

// testExample tests two processes of the unchanged service. The first one installs it.
func testExample(t *testing.T, e example) {
	d := e.deploy(t)
	_, err := d.db.Exec(`DO $$ BEGIN
		EXECUTE format('ALTER DATABASE %I SET default_transaction_isolation = serializable', current_database());
	END $$`)
	must(t, err)
	late := startLateWriter(d)
	a, b := late.service, d.start()
	// The services must not inherit the database's isolation level.
	_, err = d.db.Exec("ALTER TABLE counter ADD CHECK (value = 0 OR current_setting('transaction_isolation') = 'read committed')")
	must(t, err)

	if got := incrementConcurrently(d, "increment", 1, a, b); got != requests {
		t.Errorf("got %d of %d updates", got, requests)
	}
	for _, s := range []*service{a, b} {
		if got := s.metric(`pawl_acquire_total{class="counter",result="acquired"}`); got != requests/2 {
			t.Errorf("got %d acquires in the metrics, want %d", got, requests/2)
		}
	}
	if response := <-a.increment(1 << 31); !strings.HasPrefix(response, "4") {
		t.Errorf("got the response %q for an ID that the column can't store, want 4xx", response)
	}
	wantScheduledRuns(d, []int{1, 1}, a, b)

	// A forced release frees the key before the holder's clock does, so only the fence can reject the write.
	if response, value := late.write("increment", 2, b, d.forceRelease); response != e.stale || value != 2 {
		t.Errorf("after a forced release: got the response %q and the value %d, want %s and 2", response, value, e.stale)
	}
	testShutdownDuringARequest(d, a, 3)

	// The client may notice an expiry before the fence does.
	wait := "WAIT_SECONDS=0"
	if e.name == "gohttp" { // in Go, 0 means no limit
		wait = "WAIT_SECONDS=4"
	}
	late = startLateWriter(d, "TTL_SECONDS=5", wait)
	if response, value := late.write("increment", 4, b, func(int) {}); !strings.HasPrefix(response, "503 ") || value != 2 {
		t.Errorf("after an expiry: got the response %q and the value %d, want 503 and 2", response, value)
	}

	unblock := d.blockWrites("counter")
	holder := b.increment(5)
	polltest.Until(t, "the holder writes", func() bool { return d.blockedWrites("counter") == 1 })
	wantResponse(t, late.increment(5), e.held)
	unblock()
	wantResponse(t, holder, "200")

	late.terminate(func() {})
	testShutdownDuringTheJob(d, b)
}

// testMistakes shows that the checks of testExample can fail. e does not name the tick of its job,
// and has the routes "unlocked" and "unfenced", and one for the guide's advice and for each of its traps.
func testMistakes(t *testing.T, e example, advice string, traps ...string) {
	d := e.deploy(t)
	late := startLateWriter(d)
	a, b := late.service, d.start()

	if got := incrementConcurrently(d, advice, 1, a, b); got != requests {
		t.Errorf("%s: got %d of %d updates", advice, got, requests)
	}
	for i, route := range append([]string{"unlocked"}, traps...) {
		if got := incrementConcurrently(d, route, 2+i, a, b); got >= requests {
			t.Errorf("%s: got %d of %d updates, want fewer", route, got, requests)
		}
	}
	wantScheduledRuns(d, []int{1, 0}, a, b)
	if _, value := late.write("unfenced", 4, b, d.forceRelease); value != 3 {
		t.Errorf("without a fence: got the value %d, want 3, which includes the late write", value)
	}
}

// incrementConcurrently spreads concurrent requests for a new counter over a and b, and returns its value.
// It blocks writes until all requests but one wait for the lock, or two have read the same value.
func incrementConcurrently(d *deployment, route string, id int, a, b *service) int {
	t := d.t
	t.Helper()
	_, err := d.db.Exec("INSERT INTO counter (id, value) VALUES ($1, 0)", id)
	must(t, err)
	unblock := d.blockWrites("counter")
	var responses []<-chan string
	for range requests / 2 {
		path := fmt.Sprintf("/counters/%d/%s", id, route)
		responses = append(responses, a.post(path), b.post(path))
	}
	polltest.Until(t, "the requests wait", func() bool {
		const held, waiting = `pawl_held{class="counter"}`, `pawl_waiting{class="counter"}`
		writers := d.blockedWrites("counter")
		if writers == 1 {
			return a.metric(held)+b.metric(held) == 1 && a.metric(waiting)+b.metric(waiting) == requests-1
		}
		return writers > 1
	})
	unblock()
	for _, response := range responses {
		wantResponse(t, response, "200")
	}
	return d.counter(id)
}

// wantScheduledRuns checks how often the job runs at a tick at which the workers start late, and at the
// next one, which a late run can block. It repeats a wrong result if a worker was measurably slow, as in a freeze.
func wantScheduledRuns(d *deployment, want []int, workers ...*service) {
	d.t.Helper()
	var runs []int
	polltest.Until(d.t, "the right runs, or punctual attempts", func() bool {
		// The first tick only shows that no earlier, slow attempt affects the others.
		first := time.Now().Add(500 * time.Millisecond).Truncate(reportInterval).Add(reportInterval)
		runs = nil
		allPunctual := true
		for i, delay := range []time.Duration{0, 500 * time.Millisecond, 0} {
			count, punctual := countRuns(d, workers, first.Add(time.Duration(i)*reportInterval), delay)
			runs = append(runs, count)
			allPunctual = allPunctual && punctual
		}
		runs = runs[1:]
		return allPunctual || slices.Equal(runs, want)
	})
	if !slices.Equal(runs, want) {
		d.t.Errorf("got the runs %v for a late start and the next tick, want %v", runs, want)
	}
}

// countRuns returns how often the job ran at a tick, at which the workers were frozen for delay.
// punctual means that they had then finished within the twelfth of the interval that a period leaves free.
func countRuns(d *deployment, workers []*service, tick time.Time, delay time.Duration) (runs int, punctual bool) {
	d.t.Helper()
	const attempts, reports = `pawl_acquire_total{class="report"`, "SELECT count(*) FROM report"
	time.Sleep(time.Until(tick.Add(-500 * time.Millisecond)))
	before := make(map[*service]int)
	for _, s := range workers {
		before[s] = s.metric(attempts)
	}
	runs = -d.number(reports)

	var thaws []func()
	if delay > 0 {
		for _, s := range workers {
			thaws = append(thaws, s.freeze())
		}
	}
	wasReady := time.Now().Before(tick)
	time.Sleep(time.Until(tick.Add(delay)))
	for _, thaw := range thaws {
		thaw()
	}
	if !wasReady {
		return -1, false
	}

	for _, s := range workers {
		polltest.Until(d.t, "the worker has finished its attempt", func() bool {
			return s.metric(attempts) > before[s] && s.metric(`pawl_held{class="report"}`) == 0
		})
	}
	runs += d.number(reports)
	return runs, time.Since(tick) < delay+reportInterval/12
}

// testShutdownDuringARequest checks that the request succeeds, and releases its lock.
func testShutdownDuringARequest(d *deployment, s *service, id int) {
	t := d.t
	t.Helper()
	unblock := d.blockWrites("counter")
	response := s.increment(id)
	polltest.Until(t, "the request writes", func() bool { return d.blockedWrites("counter") == 1 })
	s.terminate(func() {
		polltest.Until(t, "the service stops listening", func() bool { return !s.listens() })
		unblock()
	})
	wantResponse(t, response, "200")
	output(t, exec.Command(pawl, "run", "-n", "--url", "redis://"+d.redis.Addr, fmt.Sprint("counter/", id), "--", "true"))
}

// testShutdownDuringTheJob checks that the job finishes. s must be the only worker.
func testShutdownDuringTheJob(d *deployment, s *service) {
	t := d.t
	t.Helper()
	const reports = "SELECT count(*) FROM report"
	unblock := d.blockWrites("report")
	before := d.number(reports)
	polltest.Until(t, "the job writes", func() bool { return d.blockedWrites("report") == 1 })
	s.terminate(func() {
		time.Sleep(time.Second)
		if s.ended.Load() {
			t.Error("the service has exited during its job")
		}
		unblock()
	})
	if got := d.number(reports); got <= before {
		t.Errorf("got %d reports, want more than the %d before the job", got, before)
	}
}

// A lateWriter is a service whose connections to the database pass through a proxy.
type lateWriter struct {
	*service
	deployment *deployment
	proxy      *testserver.Proxy
}

func startLateWriter(d *deployment, env ...string) lateWriter {
	d.t.Helper()
	postgres := testserver.SharedPostgres(d.t).Addr
	proxy := testserver.StartProxy(d.t, postgres)
	env = append(env, "DATABASE_URL="+change(d.t, d.databaseURL, postgres, proxy.Addr))
	return lateWriter{d.start(env...), d, proxy}
}

// write pauses w after it has acquired a counter's lock, and before its transaction begins. After takeLock,
// next increments the counter twice, and w continues. write returns w's response and the counter's value.
func (w lateWriter) write(route string, id int, next *service, takeLock func(id int)) (response string, value int) {
	t := w.t
	t.Helper()
	const acquired = `pawl_acquire_total{class="counter",result="acquired"}`
	before := w.metric(acquired)
	w.proxy.Blackhole()
	late := w.post(fmt.Sprintf("/counters/%d/%s", id, route))
	polltest.Until(t, "the late writer has the lock", func() bool { return w.metric(acquired) > before })
	w.signal(syscall.SIGSTOP)
	takeLock(id)
	wantResponse(t, next.increment(id), "200")
	wantResponse(t, next.increment(id), "200")
	w.proxy.Heal()
	w.signal(syscall.SIGCONT)
	return <-late, w.deployment.counter(id)
}

package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// sampleWith returns the program of clients.md that contains text.
func sampleWith(t *testing.T, lang, text string) string {
	t.Helper()
	all := blocks(t, "reference/clients.md", lang, "import")
	i := slices.IndexFunc(all, func(code string) bool { return strings.Contains(code, text) })
	if i < 0 {
		t.Fatalf("got no %s sample with %s, want one", lang, text)
	}
	return all[i]
}

func TestTheJobSamplesUnderFaults(t *testing.T) {
	t.Parallel()
	down := "redis://127.0.0.1:" + testserver.FreePort(t)
	t.Run("python", func(t *testing.T) {
		t.Parallel()
		once := blocks(t, "guides/kinds.md", "python", "from datetime")[0] + "send_report(client, lambda held: (globals().update(lease=held), write_report()))"
		output(t, python(t, "python-oldest", "job_samples.py", once, sampleWith(t, "python", "detach"), down))
	})
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		output(t, node(t, "job-samples.mjs", sampleWith(t, "js", "detach"), sampleWith(t, "js", "function hold"), down))
	})
}

// The worker has its task when Redis, which is also the broker, goes down.
const celeryInAnOutage = `
import os, time, celery.signals
celery.signals.worker_ready.connect(lambda **_: sync_feed.delay("news"), weak=False)

@celery.signals.task_prerun.connect
def wait_for_the_outage(**_):
    print("task received", flush=True)
    while not os.path.exists("outage"): time.sleep(0.01)

@celery.signals.before_task_publish.connect
def report(headers, **_):
    if headers["retries"]: print("sending the retry", flush=True)
`

func TestTheCeleryTaskSurvivesAnOutage(t *testing.T) {
	t.Parallel()
	requireModule(t, "celery")
	requireModule(t, "redis")
	redis, dir := testserver.StartRedis(t, testserver.RedisOptions{}), t.TempDir()
	store := "redis://" + redis.Addr
	save(t, dir, change(t, blocks(t, "guides/python.md", "python", "# locks.py")[0], "wait=5", "retry=0", documented, store))
	save(t, dir, change(t, blocks(t, "guides/python.md", "python", "# tasks.py")[0], documented, store)+celeryInAnOutage)
	cmd := python(t, debian, "-m", "celery", "-A", "tasks", "worker", "--concurrency=1", "--loglevel=info", "--without-mingle", "--without-gossip")
	cmd.Dir = dir
	worker := startScript(t, cmd)
	awaitTask := func(text string) {
		dropped := regexp.MustCompile(`raised unexpected|reject requeue`)
		polltest.Until(t, text, func() bool {
			if out := worker.out.String(); dropped.MatchString(out) {
				t.Fatalf("got %q, want %q", dropped.FindString(out), text)
			}
			return strings.Contains(worker.out.String(), text)
		})
	}
	awaitTask("task received")
	redis.Kill()
	must(t, os.WriteFile(filepath.Join(dir, "outage"), nil, 0o600))
	awaitTask("sending the retry")
	time.Sleep(8 * time.Second) // By default, Celery gives up on the broker after 6 s.
	redis.Start()
	awaitTask("succeeded in")
	if got := strings.Count(worker.out.String(), "news starts"); got != 1 {
		t.Errorf("got %d syncs, want 1", got)
	}
}

// startProductionRedis starts a Redis with the manual's ACL user, whose password is "secret". It returns the
// URL of redis-production.md, without its quarantine.
func startProductionRedis(t *testing.T) (redis *testserver.Redis, url string) {
	page, err := os.ReadFile("../../docs/stores/redis.md")
	must(t, err)
	rule := regexp.MustCompile(`ACL SETUSER (locker on .*)`).FindStringSubmatch(string(page))
	if rule == nil {
		t.Fatal("got no ACL user in redis.md, want one")
	}
	redis = testserver.StartRedis(t, testserver.RedisOptions{Args: strings.Fields("--user " + rule[1])})
	return redis, "redis://locker@" + redis.Addr + "/5"
}

// endQuarantine begins the first quarantine of store, and moves its end into the past.
func endQuarantine(t *testing.T, redis *testserver.Redis, store string) {
	const backdate = `redis.call('SELECT', 5)
		local marker = redis.call('GET', 'pawl.node:lock:')
		return marker and redis.call('SET', 'pawl.node:lock:', (string.gsub(marker, ' %d+', ' 1', 1))) and 1`
	polltest.Until(t, "the quarantine begins", func() bool {
		try := exec.Command(pawl, "run", "-n", "--url", store, "first", "true")
		try.Env = append(os.Environ(), "PAWL_PASSWORD=secret")
		_ = try.Run() // The quarantine rejects it.
		return redis.Do("EVAL", backdate, 0) == int64(1)
	})
}

func TestTheSamplesRunOnTheProductionRedis(t *testing.T) {
	t.Parallel()
	redis, url := startProductionRedis(t)
	store := url + "?quarantine=30s"
	endQuarantine(t, redis, store)
	run := func(cmd *exec.Cmd) {
		cmd.Env = append(cmd.Env, "PAWL_PASSWORD=secret")
		if out := output(t, cmd); !strings.HasPrefix(out, "updating") {
			t.Errorf("got %q, want an update", out)
		}
	}
	for _, code := range blocks(t, "reference/clients.md", "python", "import") {
		run(python(t, "python-oldest", "-c", strings.ReplaceAll(code, documented, store)))
	}
	for _, code := range blocks(t, "reference/clients.md", "js", "import") {
		withPassword := fmt.Sprintf("redis://locker:secret@%s/5", redis.Addr)
		run(besideIORedis(t, change(t, code, documented, withPassword, "true }))", "true }), { quarantineMs: 30_000 })")))
	}
}

func TestALockAboveACeleryTaskIsRefused(t *testing.T) {
	t.Parallel()
	requireModule(t, "celery")
	const program = `import celery, functools, pawlock
app, lock = celery.Celery(broker="memory://"), pawlock.MemoryClient().mutex("k")
def logged(f): return functools.wraps(f)(lambda: f())
def job(): return lock.locked()
try: print(%s())
except TypeError as error: print(error)`
	const refusal = "Celery's workers would run this task without lock 'k': put the lock below @app.task\n"
	for task, want := range map[string]string{
		"app.task(lock(job))":                   "True\n",
		"lock(app.task(job))":                   refusal,
		"lock(logged(celery.shared_task(job)))": refusal,
	} {
		if got := output(t, python(t, debian, "-c", fmt.Sprintf(program, task))); got != want {
			t.Errorf("%s: got %q, want %q", task, got, want)
		}
	}
}

package clients

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// threadlessCases returns the cases of threadless.py: its coroutines without parameters.
func threadlessCases(t *testing.T) (names []string) {
	t.Helper()
	source, err := os.ReadFile("../../clients/python/tests/threadless.py")
	must(t, err)
	for _, found := range regexp.MustCompile(`(?m)^async def (\w+)\(\):`).FindAllSubmatch(source, -1) {
		names = append(names, string(found[1]))
	}
	if len(names) == 0 {
		t.Fatal("got no cases")
	}
	return names
}

func TestPythonTasksShareOneConnection(t *testing.T) {
	t.Parallel()
	for i, name := range threadlessCases(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			which := []string{"python-oldest", "python-newest"}[i%2]
			url := "redis://" + testserver.StartRedis(t, testserver.RedisOptions{}).Addr
			startScript(t, python(t, which, "threadless.py", "asyncio", url, name)).succeeds()
		})
	}
}

// These cases depend on the event loop or on the store. PAWL_SOAK runs all of them.
func TestPythonTasksShareOneConnectionOnUvloopAndRedlock(t *testing.T) {
	t.Parallel()
	requireModule(t, "uvloop")
	usual := []string{
		"cancelled_tasks_leave_no_key_held", "tasks_and_threads_exclude_each_other",
		"a_release_is_written_while_its_loop_is_blocked", "a_killed_child_fails_no_task",
		"a_killed_child_fails_no_caller_of_a_hot_key",
	}
	for _, name := range threadlessCases(t) {
		if !slices.Contains(usual, name) && os.Getenv("PAWL_SOAK") == "" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var hosts []string
			for range 3 {
				hosts = append(hosts, testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
			}
			url := "redlock+redis://" + strings.Join(hosts, ",")
			startScript(t, python(t, debian, "threadless.py", "uvloop", url, name)).succeeds()
		})
	}
}

// TestThePythonPackage runs these modules too. A mutant needs a suite that takes seconds.
func TestOnePythonModule(t *testing.T) {
	testserver.SkipInGate(t)
	t.Parallel()
	for _, module := range []string{
		"test_blocked_loop", "test_client", "test_close", "test_defaults", "test_dropped_loop", "test_exits", "test_handles", "test_link",
		"test_mistakes", "test_multi", "test_multi_wait", "test_nested_read", "test_once", "test_outage", "test_outcomes", "test_signals",
		"test_holdings", "test_withheld", "test_hand_overs", "test_streak", "test_renewal_threads", "test_last_pause",
		"test_weights", "test_current_lease", "test_interrupts",
	} {
		t.Run(module, func(t *testing.T) {
			t.Parallel()
			output(t, python(t, "python", "-m", "unittest", "--failfast", module))
		})
	}
}

// Any other observer may be slow, so it gets a thread, and the reader continues with the next response.
func TestOnlyThePlainPrometheusObserverRunsInPythonsReader(t *testing.T) {
	t.Parallel()
	const code = `import asyncio, pawlock
from unittest import mock
from prometheus_client import CollectorRegistry
from pawlock._aio.calls import Call
from pawlock.prometheus import PrometheusObserver
async def use(kind, **options):
    registry = CollectorRegistry()
    client = pawlock.MemoryClient(observer=kind(registry=registry, **options))
    with mock.patch.object(Call, "start", autospec=True, side_effect=Call.start) as threads:
        async with client.mutex("k", ttl=3600):
            pass
    print(threads.call_count, registry.get_sample_value("pawl_hold_seconds_count", {"class": "k"}))
asyncio.run(use(PrometheusObserver))
asyncio.run(use(PrometheusObserver, classify=str))
asyncio.run(use(type("Subclass", (PrometheusObserver,), {})))`
	if got, want := output(t, python(t, "python-metrics", "-c", code)), "0 1.0\n2 1.0\n2 1.0\n"; got != want {
		t.Errorf("got the threads and the releases %q, want %q", got, want)
	}
}

package clients

import (
	"fmt"
	"strings"
	"testing"
)

// recipes joins the samples of recipes.md that have these beginnings.
func recipes(t *testing.T, lang string, beginnings ...string) string {
	var code strings.Builder
	for _, begin := range beginnings {
		code.WriteString(blocks(t, "guides/recipes.md", lang, begin)[0])
	}
	return code.String()
}

func TestTheRecipesInPythonAndNode(t *testing.T) {
	t.Parallel()
	t.Run("python", func(t *testing.T) {
		output(t, python(t, "python-oldest", "-c", fmt.Sprintf(pythonRecipes, startOnRedis(t), change(t, recipes(t, "python", "flights", "def capped"), "max_hold=300", "max_hold=max_hold"))))
	})
	t.Run("node", func(t *testing.T) {
		output(t, besideIORedis(t, fmt.Sprintf(nodeRecipes, startOnRedis(t), change(t, recipes(t, "js", "const flights", "function capped"), "maxHoldMs: 300_000", "maxHoldMs"))))
	})
}

const pythonRecipes = `import asyncio, faulthandler, threading, time, pawlock
from concurrent.futures import ThreadPoolExecutor
faulthandler.dump_traceback_later(120, exit=True)
client, max_hold = pawlock.Client(%q), 300
%s
class Cache:
    def __init__(self): self.value, self.reads, self.computed = None, 0, 0
    async def get(self, key):
        self.reads += 1
        return self.value
    async def compute_and_store(self, key):
        self.computed += 1
        await asyncio.sleep(0.1)
        self.value = "value"
        return self.value

async def stampede():
    first, *callers = [asyncio.create_task(cached("k")) for _ in range(20)]
    await asyncio.sleep(0)
    first.cancel()
    return await asyncio.gather(*callers, fill("k"))  # the last stands for another process

cache = Cache()
assert asyncio.run(stampede()) == ["value"] * 20
assert (cache.computed, cache.reads, flights) == (1, 22, {}), vars(cache)

async def after_a_hung_computation():
    global cache, max_hold
    cache, max_hold = Cache(), 0.2
    cache.compute_and_store = lambda _: asyncio.Future()
    [error] = await asyncio.gather(cached("k"), return_exceptions=True)
    assert isinstance(error, pawlock.LockLostError), error
    cache, max_hold = Cache(), 300
    return await cached("k")

assert asyncio.run(after_a_hung_computation()) == "value"

def until(condition):
    while not condition(): time.sleep(0.01)

def work(name):
    return lambda _: (started.append(name), finish.wait())

pool, started, finish = ThreadPoolExecutor(20), [], threading.Event()
calls = [pool.submit(capped, work("report")) for _ in range(15)]
until(lambda: started and sum(call.done() for call in calls) >= 4)
assert started == ["report"], started
finish.set()
assert [type(call.exception()) for call in calls if call.exception()] == [pawlock.LockHeldError] * 4
`

const nodeRecipes = `import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";
import { Client } from "pawlock";
setTimeout(() => assert.fail("it hangs"), 120_000).unref();
const client = new Client(new Redis(%q, { lazyConnect: true }));
let maxHoldMs = 300_000;
%s
const times = (length, call) => Array.from({ length }, call);
const cache = {
  value: null, reads: 0, computed: 0,
  async get() { this.reads++; return this.value; },
  async computeAndStore() { this.computed++; await sleep(100); return this.value = "value"; },
};
const values = await Promise.all([...times(20, () => cached("k")), fill("k")]); // the last stands for another process
assert.deepEqual([values, cache.computed, cache.reads, flights.size], [times(21, () => "value"), 1, 22, 0]);

const { computeAndStore } = cache;
[cache.value, cache.computeAndStore, maxHoldMs] = [null, (key, signal) => sleep(3_600_000, null, { signal }), 200];
await assert.rejects(cached("k"), { name: "LockLostError" });
[cache.computeAndStore, maxHoldMs] = [computeAndStore, 300_000];
assert.equal(await cached("k"), "value");

// This computation ignores its signal, so its own caller keeps waiting.
let finishComputation;
[cache.value, maxHoldMs] = [null, 200];
await new Promise((lost) => {
  cache.computeAndStore = (key, signal) => new Promise((resolve) => {
    finishComputation = resolve;
    if (signal.aborted) lost();
    signal.addEventListener("abort", lost);
  });
  cached("hung").catch(lost);
});
assert.equal(flights.size, 0);
finishComputation?.();

let [calls, started, finish] = [[], [], false];
const until = async (condition) => { while (!condition()) await sleep(10); };
const work = (name) => () => (started.push(name), until(() => finish));
const errors = [];
calls = times(15, () => capped(work("report")).catch(({ name }) => errors.push(name)));
await until(() => started.length > 0 && errors.length >= 4);
assert.deepEqual(started, ["report"]);
finish = true;
await Promise.all(calls);
assert.deepEqual(errors, times(4, () => "LockHeldError"));
`

// A wait rejects with its signal's reason, even if that is one of pawl's errors, as the reason of a lease's signal is.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { LockHeldError, LockLostError, MemoryClient, UnavailableError } from "pawlock";

import { Cancellation, MemoryStore, Queue, Server } from "./internals.mjs";

// Each waits for the key "held".
const WAITS = {
  "a mutex": (client, signal) => client.mutex("held", { signal }).run(assert.fail),
  "a once": (client, signal) => client.once("held", 3_600_000, { signal, waitMs: Infinity }).run(assert.fail),
  "a multi": (client, signal) => client.multi([client.once("free", 3_600_000), client.mutex("held")], { signal }).run(assert.fail),
  "a lock in a multi": (client, signal) => client.multi([client.once("free", 3_600_000), client.mutex("held", { signal })]).run(assert.fail),
  "an election": (client, signal) => client.election("held").run(assert.fail, { signal }),
};

for (const [name, wait] of Object.entries(WAITS)) {
  for (const Reason of [LockHeldError, LockLostError, UnavailableError]) {
    test(`${name} stops waiting if it is aborted with a ${Reason.name}`, { timeout: 120_000 }, async (t) => {
      const client = new MemoryClient();
      await client.occupy("held");
      const stop = new AbortController();
      const reason = new Reason("another lock has failed");

      // A wait that goes on would never end, and might block the event loop. So each place where it could go on throws.
      const goesOn = t.mock.fn(() => assert.fail("the wait goes on"));
      const { acquire } = MemoryStore.prototype;
      const requests = t.mock.method(MemoryStore.prototype, "acquire", function (...args) {
        return stop.signal.aborted ? goesOn() : acquire.apply(this, args);
      });
      stop.signal.throwIfAborted = () => stop.signal.aborted && goesOn();

      const waiting = wait(client, stop.signal);
      while (!requests.mock.calls.some((call) => call.arguments[0].key === "held")) await nextTurn();
      stop.abort(reason);

      await assert.rejects(waiting, (error) => error === reason);
      assert.equal(goesOn.mock.callCount(), 0);
      assert.equal(await client.mutex("free").locked(), false);
      await client.close();
    });
  }
}

test("a LockHeldError that ends a wait for a turn does not count as a response of the store", async () => {
  const queue = new Queue(1);
  const signal = new Cancellation();
  queue.join();
  const waiting = new Server(new MemoryStore(), () => {}).inTurn(queue.join(), "acquire", "k", 120_000, assert.fail, signal);
  signal.abort(new LockHeldError("another lock is held"));
  await assert.rejects(waiting, LockHeldError);
  assert.equal(queue.answers, 0);
});

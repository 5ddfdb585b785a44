// Work must not outlast its run.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { execPath } from "node:process";
import { PassThrough, Readable } from "node:stream";
import { ReadableStream } from "node:stream/web";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { DeadlockError, LockLostError, MemoryClient } from "pawlock";

const client = new MemoryClient();
const lock = client.mutex("k", { ttlMs: 3_600_000 });

test("the lock is held until the promises in an array have settled", async () => {
  const failure = new Error("failed");
  const results = await lock.run(() => [Promise.reject(failure), 7, sleep(50).then(lock.locked)]);
  assert.deepEqual((await Promise.allSettled(results)).map(({ value, reason }) => value ?? reason), [failure, 7, true]);
});

test("a rejection in the array that nobody handles still ends the process", async () => {
  const program = `import { MemoryClient } from "pawlock"; await new MemoryClient().mutex("k").run(() => [Promise.reject(new Error("unseen"))]);`;
  await assert.rejects(promisify(execFile)(execPath, ["--input-type=module", "-e", program]), { stderr: /Error: unseen/ });
});

test("a promise in the array that waits for the same lock gets DeadlockError", { timeout: 120_000 }, async () => {
  await assert.rejects(Promise.all(await lock.run(() => [lock.run(() => {})])), DeadlockError);
});

test("a query builder in an array is not run", async (t) => {
  const query = { then: t.mock.fn() };
  await lock.run(() => [query]);
  assert.equal(query.then.mock.callCount(), 0);
});

for (const [name, make] of Object.entries({
  "a generator": function* () {},
  "an async generator": async function* () {},
  "an Observable": () => ({ subscribe() {}, "@@observable"() {} }),
  "a stream": () => Readable.from(["row"]),
  "a web stream": () => new ReadableStream(),
})) {
  test(`${name} is refused as a result, unless it is wrapped`, async () => {
    await assert.rejects(lock.run(async () => make()), { name: "TypeError", message: /would run after the lock is released/ });
    assert.equal(await lock.locked(), false);
    assert.ok((await lock.run(() => ({ lazy: make() }))).lazy);
  });
}

test("a writable stream, a stream that was read, and a subscribe method are results", async () => {
  const read = Readable.from(["row"]);
  await read.toArray();
  for (const result of [new PassThrough(), read, { subscribe() {} }, null]) assert.equal(await lock.run(() => result), result);
});

class Page extends Array {
  constructor(rows, total) {
    super(...rows);
    this.total = total;
  }
}

for (const [name, result] of Object.entries({
  "a subclass of Array": new Page([{}, {}], 2),
  "an array with a field named filter": Object.assign([{}], { filter: "paid" }),
  "a strict Proxy": new Proxy({}, { get: (_, name) => (name === "then" ? undefined : assert.fail(`no ${String(name)}`)) }),
  "a Proxy that claims every property": new Proxy({}, { has: () => true }),
  "a Subject": { subscribe() {}, next() {}, "@@observable"() {} },
  "a Redux store": { subscribe() {}, dispatch() {}, "@@observable"() {} },
})) {
  test(`${name} is a result`, async () => assert.ok(await lock.run(() => result) === result));
}

test("an array with a rejected promise keeps its class, and may be frozen", async () => {
  const page = await lock.run(() => new Page([Promise.reject(new Error("failed")), 7], 2));
  await assert.rejects(page[0], /failed/);
  assert.deepEqual([page instanceof Page, page.total], [true, 2]);

  const [frozen] = await lock.run(() => Object.freeze([Promise.reject(new Error("failed"))]));
  await assert.rejects(frozen, /failed/);
});

for (const [name, released] of [["a lock", lock], ["a multi", client.multi([lock])]]) {
  test(`after the release of ${name}, its signal looks aborted, but notifies nobody`, async (t) => {
    const listener = t.mock.fn();
    const signal = await released.run(({ signal }) => {
      signal.addEventListener("abort", listener);
      assert.deepEqual([signal.aborted, signal.reason], [false, undefined]);
      return signal;
    });
    assert.equal(signal.aborted, true);
    assert.ok(signal.reason instanceof LockLostError);
    assert.throws(() => signal.throwIfAborted(), /was released/);
    assert.equal(listener.mock.callCount(), 0);
  });
}

test("a leader whose work fails does not campaign again", { timeout: 120_000 }, async () => {
  let terms = 0;
  await assert.rejects(client.election("k").run(() => assert.ok(terms++ > 0)));
});

// Each entry point against each outcome of its work: what the caller gets, and what stays locked. The expected values are
// those of docs/reference/clients.md. The program pawl must be in PATH.
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";

import { LockLostError, MemoryClient, StaleTokenError, UnavailableError } from "pawlock";

import { HttpStore, MemoryStore, RenewedLease } from "./internals.mjs";

const HOUR = 3_600_000;
const LONG = { ttlMs: HOUR };

// Each runs work under the keys in locks. A loss or a failed release hits "main".
const ENTRY_POINTS = {
  mutex: { locks: { main: "lock" }, create: (client, key) => client.mutex(key("main"), LONG) },
  semaphore: { locks: { main: "lock" }, create: (client, key) => client.semaphore(key("main"), 2, LONG) },
  readLock: { locks: { main: "lock" }, create: (client, key) => client.readLock(key("main"), LONG) },
  writeLock: { locks: { main: "lock" }, create: (client, key) => client.writeLock(key("main"), LONG) },
  once: { locks: { main: "job" }, create: (client, key) => client.once(key("main"), HOUR, LONG) },
  multi: {
    locks: { earlier: "job", main: "lock", other: "lock" },
    create: (client, key) => client.multi([client.once(key("earlier"), HOUR, LONG), client.mutex(key("main"), LONG), client.mutex(key("other"), LONG)]),
  },
  election: { locks: { main: "lock" }, create: (client, key) => client.election(key("main"), LONG) },
};

const raise = (error) => Promise.reject(error);

// What the work can do.
const failItself = () => raise(new TypeError("the work has failed"));
const throwUndefined = () => raise(undefined);
const allowRetry = ({ lease }) => lease.allowRetry();
const meetHeldLock = ({ client, key }) => client.occupy(key("inner")).then(() => client.mutex(key("inner")).acquire({ waitMs: 0 }));
const loseInnerLock = ({ client, key }) => client.mutex(key("inner"), LONG).run(() => client.lose(key("inner")));
const meetOutage = () => raise(new UnavailableError("the store of an inner lock is down"));
const failFence = () => raise(new StaleTokenError("a later holder has written"));
const lose = ({ client, key }) => client.lose(key("main"));
const waitForMutex = ({ client, key, lease }) => client.mutex(key("inner"), { signal: lease.signal }).acquire();
const waitForMulti = ({ client, key, lease }) => client.multi([client.mutex(key("inner"))], { signal: lease.signal }).acquire();

async function loseUnnoticed({ t, client, key }) {
  const renew = t.mock.method(RenewedLease.prototype, "tryRenew", async () => {});
  await client.lose(key("main"));
  renew.mock.restore();
}

function breakRelease({ t, Store, key }) {
  const { release } = Store.prototype;
  t.mock.method(Store.prototype, "release", function (request, call) {
    return call.key === key("main") ? raise(new UnavailableError("the store is down")) : release.call(this, request, call);
  });
}

// What the caller can get. thrown is what the work has thrown.
const itsResult = (got) => assert.deepEqual(got, { status: "fulfilled", value: "first result" });
const secondResult = (got) => assert.deepEqual(got, { status: "fulfilled", value: "second result" });

function itsError(got, thrown) {
  assert.equal(thrown.length, 1);
  assert.equal(got.status, "rejected");
  assert.equal(got.reason, thrown[0]);
}

function lossWithCause({ reason }, thrown) {
  assert.ok(reason instanceof LockLostError, `got ${reason}, want a LockLostError`);
  assert.match(reason.message, /main/);
  assert.deepEqual(Object.hasOwn(reason, "cause") ? [reason.cause] : [], thrown);
}

// Unless a row says otherwise, each lock is free afterwards, and each job has used up its period. A forced release frees even
// a job's key. After a loss, a candidate warns and campaigns again, so its caller gets the result of the second term.
const OUTCOMES = [
  { name: "succeeds", steps: [], gets: itsResult },
  { name: "fails", steps: [failItself], gets: itsError },
  { name: "throws undefined", steps: [throwUndefined], gets: itsError },
  { name: "allows a retry and fails", steps: [allowRetry, failItself], gets: itsError, jobIsDue: true },
  { name: "finds an inner lock held", steps: [meetHeldLock], gets: itsError },
  { name: "loses an inner lock", steps: [loseInnerLock], gets: itsError },
  { name: "meets an inner lock's outage", steps: [meetOutage], gets: itsError },
  { name: "loses its lock and finishes", steps: [lose], gets: lossWithCause, lost: true },
  { name: "loses its lock and fails", steps: [lose, failItself], gets: lossWithCause, lost: true },
  { name: "loses its lock and throws undefined", steps: [lose, throwUndefined], gets: lossWithCause, lost: true },
  { name: "loses its lock and is fenced off", steps: [lose, failFence], gets: itsError, lost: true },
  { name: "loses its lock and passes the signal to a mutex", steps: [lose, waitForMutex], gets: itsError, lost: true },
  { name: "loses its lock and passes the signal to a multi", steps: [lose, waitForMulti], gets: itsError, lost: true },
  { name: "finishes, and the release finds the lock gone", steps: [loseUnnoticed], gets: lossWithCause, lost: true },
  { name: "fails, and the release finds the lock gone", steps: [loseUnnoticed, failItself], gets: lossWithCause, lost: true },
  { name: "finishes, and the release fails", steps: [breakRelease], gets: itsResult, unreleased: true },
  { name: "fails, and the release fails", steps: [breakRelease, failItself], gets: itsError, unreleased: true },
];

function staysLocked(name, kind, outcome) {
  if (name === "main" && outcome.unreleased) return true;
  if (name === "main" && outcome.lost) return false;
  return kind === "job" && !outcome.jobIsDue;
}

async function check(t, client, Store, entryPoint, outcome) {
  const { locks, create } = ENTRY_POINTS[entryPoint];
  const key = (name) => `${t.name}/${name}`;
  const warn = t.mock.method(process, "emitWarning", () => {});
  const thrown = [];
  let terms = 0;

  const [got] = await Promise.allSettled([create(client, key).run(async (lease) => {
    if (++terms > 1) return "second result";
    try {
      for (const step of outcome.steps) await step({ t, client, Store, key, lease });
    } catch (error) {
      thrown.push(error);
      throw error;
    }
    return "first result";
  })]);

  const campaignsAgain = entryPoint === "election" && outcome.lost;
  (campaignsAgain ? secondResult : outcome.gets)(got, thrown);

  for (const [name, kind] of Object.entries(locks)) {
    assert.deepEqual({ name, locked: await client.mutex(key(name)).locked() }, { name, locked: staysLocked(name, kind, outcome) });
  }

  const warnings = warn.mock.calls.map((call) => call.arguments[0]);
  if (outcome.unreleased) assert.deepEqual(warnings, [`release "${key("main")}": the store is down. The lock will expire after its TTL`]);
  else if (campaignsAgain) assert.match(warnings.join("\n"), /^.*\. The candidate will retry$/);
  else assert.deepEqual(warnings, []);
}

for (const [where, Store, program] of [["in this process", MemoryStore], ["behind a private server", HttpStore, "pawl"]]) {
  test(`outcomes with a store ${where}`, { timeout: 300_000 }, async (t) => {
    const client = new MemoryClient({ program, retryMs: 0 });
    t.after(() => client.close());
    for (const entryPoint of Object.keys(ENTRY_POINTS)) {
      for (const outcome of OUTCOMES) {
        await t.test(`${entryPoint}: the work ${outcome.name}`, (t) => check(t, client, Store, entryPoint, outcome));
      }
    }
  });
}

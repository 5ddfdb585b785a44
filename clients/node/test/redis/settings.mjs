// What an application's Redis client and its settings can do to locks. test/clients starts the servers.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { env } from "node:process";
import { after, beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import { Client, DeadlockError, LockHeldError, UnavailableError } from "pawlock";

import { isIORedis, library, target } from "./target.mjs";

const url = `redis://${env.REDIS}`;
const LONG = { ttlMs: 3_600_000 };
const ignore = () => {};
const command = (redis, ...words) => (isIORedis ? redis.call(...words) : redis.sendCommand(words));
const disconnect = (redis) => Promise.resolve().then(() => redis.disconnect()).catch(ignore);
const cycle = (client, key = "k", options = {}) => client.mutex(key, { ...LONG, ...options }).run(ignore);

const admin = target(url);
await admin.connect();
after(() => disconnect(admin));
beforeEach(() => command(admin, "FLUSHALL"));

async function connected(t, at = url, settings = {}) {
  const redis = target(at, settings).on("error", ignore);
  t.after(() => disconnect(redis));
  await redis.connect();
  return redis;
}

function clientOf(t, redis, options) {
  const client = new Client(redis, options);
  t.after(() => client.close());
  return client;
}

async function until(condition) {
  for (const end = Date.now() + 120_000; !(await condition()); await sleep(20)) assert.ok(Date.now() < end, `never: ${condition}`);
}

const exists = async (db, key) => (await command(admin, "EVAL", "redis.call('SELECT', ARGV[1]) return redis.call('EXISTS', ARGV[2])", "0", String(db), key)) === 1;
const named = (name) => (isIORedis ? { connectionName: name } : { name });
const connections = async (name) => String(await command(admin, "CLIENT", "LIST")).split(` name=${name} `).length - 1;

test("it locks in the database of the client's settings", async (t) => {
  await clientOf(t, await connected(t, `${url}/3`)).mutex("three", LONG).acquire();
  await clientOf(t, target(url)).mutex("zero", LONG).acquire();
  assert.deepEqual(await Promise.all([exists(3, "lock:three"), exists(0, "lock:three"), exists(0, "lock:zero")]), [true, false, true]);
});

test("a database in the query that the library ignores is refused", async (t) => {
  for (const [suffix, used, ignored] of [
    ["?db=0", 0], ["?database=", 0], ["/3?db=3", 3], ["/3?database=3", 3], isIORedis ? ["?db=3", 3] : ["?db=3", 0, 3],
    ["?database=3", 0, 3], ["/2?database=0", 2, 0], ["?dbindex=4", 0, 4], ["?virtual_host=5", 0, 5],
  ]) {
    if (ignored !== undefined) {
      const message = new RegExp(`database ${used}, .* database ${ignored}`);
      assert.throws(() => clientOf(t, target(url + suffix)), { name: "TypeError", message }, suffix);
      continue;
    }
    const client = clientOf(t, target(url + suffix));
    await client.mutex(suffix, LONG).acquire();
    assert.ok(await exists(used, `lock:${suffix}`), suffix);
  }
});

test("it does not fall back to database 0", async (t) => {
  await assert.rejects(cycle(clientOf(t, target(`${url}/99`))), /^PawlError: .*DB index is out of range/);
  assert.equal(await command(admin, "DBSIZE"), 0);
});

test("select() moves no lock to another database", async (t) => {
  const redis = await connected(t);
  const client = clientOf(t, redis);
  const lease = await client.mutex("k", LONG).acquire();
  await redis.select(3);
  await lease.renew();
  await lease.release();
  if (isIORedis) {
    await assert.rejects(cycle(client), /^PawlError: acquire "k": .*select\(\)/);
    assert.throws(() => new Client(redis), /^TypeError: .*select\(\)/);
  } else {
    await clientOf(t, redis, { prefix: "new:" }).mutex("k", LONG).acquire();
    assert.ok(await exists(0, "new:k"));
  }
});

test("the prefix must begin with keyPrefix", async (t) => {
  const redis = await connected(t, url, { keyPrefix: "app:" });
  assert.throws(() => new Client(redis), /^TypeError: .*\{ prefix: "app:lock:" \}/);
  await clientOf(t, redis, { prefix: "app:lock:" }).readLock("k", LONG).acquire();
  assert.ok(await exists(0, "app:lock:k"));
});

test("pawl's parameters in the Redis client's URL are not silently ignored", () => {
  for (const query of ["prefix=a:", "quarantine=60s", "allow_eviction=true", "retention=day"]) {
    assert.throws(() => new Client(target(`${url}/0?${query}`)), new RegExp(`^TypeError: .*${query.split("=")[0]}`));
  }
  assert.ok(new Client(target(`${url}/0?prefix=a:`), { prefix: "a:" }));
});

test("settings that change replies or queues don't reach the locks", async (t) => {
  const settings = isIORedis
    ? { stringNumbers: true, enableAutoPipelining: true, enableOfflineQueue: false, commandTimeout: 1, maxRetriesPerRequest: null }
    : { legacyMode: true, disableOfflineQueue: true, commandsQueueMaxLength: 1, commandOptions: { typeMapping: { 36: Buffer, 58: String } } };
  const client = clientOf(t, target(url, settings), { label: "me" });
  const leases = await Promise.all([1, 2].map(() => client.semaphore("k", 2, LONG).acquire()));
  assert.equal((await client.election("k").leader()).label, "me");
  const waiter = cycle(client);
  await until(async () => (await command(admin, "PUBSUB", "CHANNELS")).length > 0);
  await Promise.all([waiter, ...leases.map((lease) => lease.renew().then(lease.release))]);
});

test("the application may do anything on its own connection", async (t) => {
  for (const use of [(r) => command(r, "MULTI"), (r) => void command(r, "BLPOP", "q", "0").catch(ignore), (r) => r.subscribe("c", ignore), (r) => r.quit()]) {
    const redis = await connected(t);
    const client = clientOf(t, redis);
    const lease = await client.mutex("k", LONG).acquire();
    await use(redis);
    await lease.renew();
    await lease.release();
    await cycle(client, "k", { waitMs: 0 });
    await disconnect(redis);
  }
});

test("clients of one Redis client share two connections, until the last is closed", async (t) => {
  const redis = target(url, named("shared"));
  const [first, second, ...others] = Array.from({ length: 1000 }, () => clientOf(t, redis));
  await Promise.all(others.map((client, i) => cycle(client, `k${i}`)));
  await until(async () => (await connections("shared")) === 1);
  const lease = await first.mutex("k", LONG).acquire();
  const waiter = cycle(second);
  await Promise.all(others.map((client) => client.close()));
  await until(async () => (await connections("shared")) === 2);
  await lease.release();
  await waiter;
  await first.mutex("k").run(() => assert.rejects(second.mutex("k").acquire(), DeadlockError));
  await Promise.all([first.close(), second.close()]);
  const began = Date.now();
  await until(async () => (await connections("shared")) === 0);
  assert.ok(Date.now() - began < 25_000, "the connection ended only because it was idle");
  await cycle(clientOf(t, redis));
});

test("close releases the locks, and leaves the application's client open", async (t) => {
  const redis = await connected(t);
  const client = new Client(redis);
  const lease = await client.mutex("k", LONG).acquire();
  const waiter = assert.rejects(cycle(client), /the client is closed/);
  await Promise.all([client.close(), waiter]);
  assert.ok(lease.signal.aborted);
  assert.equal(await redis.exists("lock:k"), 0);
});

test("the observer, locked() and holders work", async (t) => {
  const events = [];
  const observer = Object.fromEntries(["acquired", "notAcquired", "renewed", "released"].map((name) => [name, () => events.push(name)]));
  const client = clientOf(t, target(url), { observer, label: "me" });
  const lease = await client.readLock("k", { ...LONG, autoRenew: false }).acquire();
  assert.deepEqual([await client.mutex("k").locked(), await client.readLock("k").locked(), await client.mutex("free").locked()], [true, false, false]);
  await assert.rejects(cycle(client, "k", { waitMs: 0 }), ({ holder }) => holder.label === "me" && holder.token === lease.token && holder.leftMs > 3_000_000);
  await lease.renew();
  await lease.release();
  assert.deepEqual(events, ["acquired", "notAcquired", "renewed", "released"]);
  await command(admin, "SET", "lock:k", "of another library");
  await assert.rejects(cycle(client, "k", { waitMs: 0 }), (error) => error instanceof LockHeldError && /foreign/.test(error.message));
});

test("a wrong password names the cause and the address, and never the password", async (t) => {
  await command(admin, "ACL", "SETUSER", "ann", "on", ">right", "~*", "&*", "+@all");
  const client = clientOf(t, target(`redis://ann:hunter2@${env.REDIS}`));
  const error = await cycle(client).catch((thrown) => thrown);
  assert.match(String(error), new RegExp(`^PawlError: acquire "k" at ${env.REDIS}: WRONGPASS`));
  assert.doesNotMatch(inspect([error, client], { depth: 9, showHidden: true }), /hunter2/);
  assert.equal(await command(admin, "DBSIZE"), 0); // The default user could have taken the lock.
  await cycle(clientOf(t, target(`redis://ann:right@${env.REDIS}`)));
});

test("credentials can come from the caller's async context", async (t) => {
  await command(admin, "ACL", "SETUSER", "tenant", "on", ">right", "~*", "&*", "+@all");
  const request = new AsyncLocalStorage();
  const credentialsProvider = { type: "async-credentials-provider", credentials: async () => ({ username: "tenant", password: request.getStore() }) };
  const hasProviders = Boolean(library.createSentinel); // node-redis 5 and later
  const redis = target(url, hasProviders ? { credentialsProvider } : { username: "tenant" });
  if (!hasProviders) Object.defineProperty(redis.options, "password", { get: () => request.getStore(), enumerable: true });
  const client = clientOf(t, redis);
  const lease = await request.run("right", () => client.mutex("k", LONG).acquire());
  const waiter = request.run("right", () => cycle(client));
  await until(async () => / sub=1 .* user=tenant /.test(await command(admin, "CLIENT", "LIST")));
  await Promise.all([lease.release(), waiter]);
});

test("a wrong address fails, even without a wait limit", async (t) => {
  const error = await cycle(clientOf(t, target(`redis://${env.CLOSED}`))).catch((thrown) => thrown);
  assert.ok(error instanceof UnavailableError);
  assert.match(error.message, new RegExp(`at ${env.CLOSED}: .*ECONNREFUSED`));
});

test("TLS settings carry over", async (t) => {
  const [ca, cert, key] = [env.CA, env.CERT, env.KEY].map((file) => readFileSync(file));
  const at = `rediss://${env.REDIS_TLS}`;
  await cycle(clientOf(t, target(at, isIORedis ? { tls: { ca, cert, key } } : { socket: { tls: true, ca, cert, key } })));
  await assert.rejects(cycle(clientOf(t, target(at))), /^PawlError: .*certificate/);
});

test("a port of the wrong kind gets a hint about TLS", async (t) => {
  const fail = (at) => cycle(clientOf(t, target(at))).catch(String);
  const errors = await Promise.all([`rediss://${env.REDIS}`, `redis://${env.REDIS_TLS}`, `rediss://${env.CLOSED}`].map(fail));
  assert.match(errors[0], /The Redis client uses TLS: if this port has none|Check the TLS settings/);
  assert.match(errors[1], /If the server requires TLS/);
  assert.doesNotMatch(errors[2], /TLS/);
});

test("what is not supported says to use a URL", () => {
  const redis = target(url);
  const root = { host: "127.0.0.1", port: Number(env.CLOSED.split(":")[1]) };
  const others = isIORedis ? [] : [
    library.createCluster({ rootNodes: [{ socket: root }] }),
    library.createSentinel?.({ name: "m", sentinelRootNodes: [root] }),
    library.createClientPool?.({ url }),
  ];
  for (const other of [[redis], ...others.filter(Boolean)]) assert.throws(() => new Client(other), /^TypeError: .*use a URL, which needs the pawl binary/);
  for (const option of ["durability", "retention", "program", "token"]) assert.throws(() => new Client(redis, { [option]: 1 }), /^TypeError: unknown option.*pass a URL.*needs the pawl binary/);
  for (const prefix of ["", "pawl.", "pa", "a{b", "{}", "a}", "{a}{b}", "\ud800", 5]) assert.throws(() => new Client(redis, { prefix }), /^TypeError: prefix/);
  for (const quarantineMs of [-1, 0.5, "60s", Infinity]) assert.throws(() => new Client(redis, { quarantineMs }), RangeError);
  assert.throws(() => new Client(redis, { allowEviction: "false" }), TypeError);
});

if (isIORedis) {
  test("a client whose database can't be read is rejected", async (t) => {
    const hidden = new Proxy(await connected(t), { get: (redis, name) => (name === "condition" ? undefined : redis[name]) });
    assert.throws(() => new Client(hidden), /^TypeError: this version of ioredis hides.*URL needs the pawl binary/);
  });

  test("a cluster's errors show no password", async (t) => {
    const cluster = new library.Cluster([`redis://:hunter2@${env.CLOSED}`], { lazyConnect: true });
    await assert.rejects(cycle(clientOf(t, cluster, { retryMs: 0 }), "k", { waitMs: 0 }), ({ message }) => message.includes(env.CLOSED) && !message.includes("hunter2"));
  });
}

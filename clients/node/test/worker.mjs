// Takes the orders of test/clients. worker_test.go there describes them.
import { existsSync, readFileSync, writeSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";

import { Client } from "pawlock";

import { target } from "./redis/target.mjs";

const { url, token, ca, program, options } = JSON.parse(process.argv[2]);
let leftAtRenewal;
const observer = { renewed: (lease, tookMs, leftMs) => (leftAtRenewal = leftMs) };
const forURL = process.env.REDIS_LIBRARY ? {} : { token, program, tls: ca && { ca: readFileSync(ca) } };
const client = new Client(target(url), { ...forURL, ...(options && { ...options, observer }) });
const holds = new Map();

function tell(name, event, text = "") {
  writeSync(1, JSON.stringify({ name, event, text: String(text) }) + "\n");
}

function lock({ key, kind, slots, weight, every, ttl, wait, max_hold, handle, also, elect }, signal) {
  const options = { ttlMs: ttl, waitMs: wait, maxHoldMs: max_hold, signal };
  if (handle) return { run: (work) => client.resume(handle).then((lease) => work(lease).finally(lease.release)) };
  if (also) return client.multi([key, ...also].map((one) => client.mutex(one, options)));
  if (elect) return client.election(key, { ttlMs: ttl });
  if (slots) return client.semaphore(key, slots, { ...options, weight });
  if (every) return client.once(key, every, options);
  return client[kind ? `${kind}Lock` : "mutex"](key, options);
}

async function hold(order) {
  const state = { cancel: new AbortController() };
  holds.set(order.name, state);
  try {
    const signal = order.cancellable ? state.cancel.signal : undefined; // A signal makes a waiter timed.
    await lock(order, signal).run(async (lease) => {
      state.lease = lease;
      lease.signal.addEventListener("abort", () => tell(order.name, "told"));
      lease.noticeSignal?.addEventListener("abort", () => tell(order.name, "asked", `${lease.notice.by}: ${lease.notice.why}`));
      if (order.inner) await client.mutex(order.inner).run(() => {});
      tell(order.name, "held", (order.also ? lease.lease(order.key) : lease).token);
      const how = await new Promise((resolve) => (state.leave = resolve));
      if (how === "detach") tell(order.name, "detached", await lease.detach());
      if (how === "retry") lease.allowRetry();
      if (how === "fail") throw new SyntaxError("the work failed");
    });
    tell(order.name, "left");
  } catch (error) {
    tell(order.name, error === state.cancel.signal.reason ? "cancelled" : error.name, error.message);
  }
}

function block({ name, until }) {
  if (until) tell(name, "blocked");
  while (until && !existsSync(until)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
}

function check({ name }) {
  try {
    holds.get(name).lease.check();
    tell(name, "valid");
  } catch {
    tell(name, "invalid");
  }
}

async function renew({ name }) {
  try {
    await holds.get(name).lease.renew();
    tell(name, "renewed", Math.floor(leftAtRenewal));
  } catch (error) {
    tell(name, error.name, error.message);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const order = JSON.parse(line);
  block(order);
  if (order.do === "hold") hold(order);
  else if (order.do === "check") check(order);
  else if (order.do === "renew") renew(order);
  else if (order.do === "cancel") holds.get(order.name).cancel.abort();
  else holds.get(order.name).leave(order.do);
}
process.exit();

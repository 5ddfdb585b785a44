// Runs the real RollClient in the worlds of redis/internal/rollmodel: roll-model.mjs DIST, with the compiled package in DIST.
//
// Each line of the input is one event, with the model's time in milliseconds. The line that answers it has all that the
// clients have done until they had to wait. node_test.go there describes both.
import { writeSync } from "node:fs";
import { createRequire } from "node:module";
import process from "node:process";
import { createInterface } from "node:readline";
import { setImmediate as nextTurn } from "node:timers/promises";

const load = createRequire(`${process.argv[2]}/index.js`);
const timers = load("./runtime/timers.js");
const { Contact } = load("./store/contact.js");
const { GoneError, unavailable } = load("./store/protocol.js");
const { inTime } = load("./redis/request.js");
const { RollClient } = load("./redis/roll/client.js");
const { UnknownMaster } = load("./redis/roll/errors.js");

const DIAL_TIMEOUT = 5000;

let now = 0;
let lastId = 0;
let outcome;
const due = new Set();
const clients = new Map();
const pending = new Map(); // For each request, the function that takes its response.

function startTimer(fire, ms, every) {
  const timer = { at: now + ms, fire, every, unref: () => timer };
  due.add(timer);
  return timer;
}

Object.assign(timers, {
  now: () => now,
  setTimeout: (fire, ms) => startTimer(fire, ms),
  setInterval: (fire, ms) => startTimer(fire, ms, ms),
  clearTimeout: (timer) => due.delete(timer),
  clearInterval: (timer) => due.delete(timer),
  responseTimeout(expire, ms) {
    const timer = startTimer(expire, ms);
    return () => due.delete(timer);
  },
});

function nextTimer() {
  let next;
  for (const timer of due) if (!next || timer.at < next.at) next = timer;
  return next;
}

/** Sends a request to the model, which may never respond. */
function ask(request) {
  const id = ++lastId;
  outcome.requests.push({ id, ...request });
  return new Promise((resolve) => pending.set(id, resolve));
}

/** Returns the client of a process. Its store is the model. */
function newClient(client) {
  const store = {
    register: (request, greeting) => inTime(request, ask({ client, op: "register", greeting })),
    heartbeat: (request, ticket, entry, seen) => inTime(request, ask({ client, op: "heartbeat", ticket, greeting: { entry, seen } })),
    lookup: (request, about) => inTime(request, ask({ client, op: "lookup", lease: about?.id ? { ...about, holder: undefined } : undefined })),
    probe() {
      let isDialing = true;
      const responded = ask({ client, op: "probe" }).then(() => {
        isDialing = false;
        return "responded";
      });
      const failed = new Promise((resolve) => startTimer(() => resolve("failed"), DIAL_TIMEOUT));
      return { outcome: Promise.race([responded, failed]), isDialing: () => isDialing, adopt() {}, close() {} };
    },
    home: () => "",
    isConnected: () => true,
    async connect() {},
    reloadSlots() {},
    unprotected() {},
  };
  return new RollClient(store, { leastMs: 30_000, sharded: false, oneSlot: false });
}

/** Makes a call of a client, and resolves to the name of its result. */
async function call({ id, client, op, claim, timeoutMs }) {
  if (!clients.has(client)) clients.set(client, newClient(client));
  const roll = clients.get(client);
  const request = { op, call: { key: claim?.key, contact: new Contact() }, slot: 0, end: now + timeoutMs };

  const send = async ({ tickets } = {}) => {
    const { result, master, token, grantedAt } = await ask({ client, op: "send", call: id, ticket: tickets });
    if (result === "held") return { place: 0 };
    if (result === "lost") throw new GoneError("the lease is lost", "deleted", false);
    if (result === "unknown master") throw new UnknownMaster(master);
    if (result === "failed") throw unavailable("the request got no response", true);
    Object.assign(claim, { token, grantedAt });
    return undefined;
  };

  try {
    if (op === "acquire" && await roll.acquire(request, claim, send)) return "held";
    if (op === "extend") await roll.extend(request, claim, claim.storedTtl, send);
    if (op === "release") roll.release(claim);
    if (op === "close") await roll.signOff(() => true);
    return "done";
  } catch (error) {
    if (error instanceof GoneError) return "lost";
    if (error.name === "UnavailableError") return "failed";
    throw error;
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const event = JSON.parse(line);
  outcome = { requests: [], results: [] };
  if (event.op === "begin") for (const state of [due, clients, pending]) state.clear();

  now = event.now;
  if (event.op === "timer") {
    const timer = nextTimer();
    due.delete(timer);
    if (timer.every) due.add(Object.assign(timer, { at: timer.at + timer.every }));
    timer.fire();
  } else if (event.op === "response") {
    pending.get(event.id)(event.response);
    pending.delete(event.id);
  } else if (event.op !== "begin") {
    void call(event).then((result) => outcome.results.push({ id: event.id, result }));
  }
  await nextTurn();

  const members = [...clients].map(([client, roll]) => {
    const { entry, next, last } = roll.member(0) ?? {};
    return { client, entry, next, seen: last?.seen };
  });
  writeSync(1, `${JSON.stringify({ ...outcome, members, timer: nextTimer()?.at })}\n`);
}

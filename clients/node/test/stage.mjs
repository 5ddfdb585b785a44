// A client with a virtual clock and a mock server. The limit of open files must be 256.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { EventEmitter } from "node:events";
import http from "node:http";
import https from "node:https";
import os from "node:os";
import process from "node:process";
import { Readable } from "node:stream";
import timers from "node:timers/promises";

import { Client } from "pawlock";

import { packageTimers } from "./internals.mjs";

const grant = { token: 7, left_ms: 30_000, waited_ms: 0, handle: "h", holders: [] };
export const times = (n, f) => Array.from({ length: n }, (_, i) => f(i));

// Until the test ends, the package takes its time from now(), and sees no system suspend.
export function mockClocks(t, now) {
  t.mock.method(packageTimers, "now", now);
  t.mock.method(os, "uptime", () => 0);
  // The package caches the uptime for the current millisecond of Date.now(). With the real date, the next test could start
  // from the cached 0, and mistake the step to the real uptime for a suspend.
  t.mock.method(Date, "now", () => 0);
}

// A request stays in s.open until the test answers it. If s.status is set, that is the answer at once. If s.serve is set, it
// is called with each request instead.
export function stage(t, options) {
  const s = { now: 0, sent: [], open: [], warnings: [], url: `http://127.0.0.1:1/${randomUUID()}` };
  const due = new Set();
  const after = (f, ms) => {
    const timer = { at: s.now + Math.ceil(ms), f, unref: () => timer };
    due.add(timer);
    return timer;
  };
  mockClocks(t, () => s.now);
  t.mock.method(process, "emitWarning", (message) => s.warnings.push(message));
  t.mock.method(packageTimers, "setTimeout", after);
  t.mock.method(packageTimers, "clearTimeout", (timer) => due.delete(timer));
  t.mock.method(packageTimers, "setInterval", () => {}); // It only keeps the process alive during a run.
  t.mock.method(http, "request", (url, { agent, headers }, respond) => {
    const r = new EventEmitter().on("close", () => (s.open = s.open.filter((other) => other !== r)));
    r.destroy = (error) => r.emit("error", error) && r.emit("close");
    r.answer = (statusCode, body = grant) =>
      r.emit("close") && respond(Object.assign(Readable.from([JSON.stringify(body)]), { statusCode }));
    r.end = (body = "{}") => {
      s.sent.push(Object.assign(r, JSON.parse(body), { agent, headers, op: /v1\/(\w+)/.exec(url)[1] }));
      s.open.push(r);
      if (s.serve) s.serve(r);
      else if (s.status === "refused") r.destroy(new Error("refused"));
      else if (s.status) r.answer(s.status);
    };
    return r;
  });
  t.mock.method(https, "request", (...args) => http.request(...args));
  s.pass = async (ms = 0) => {
    for (const end = s.now + ms; ; ) {
      for (let i = 0; i < 3; i++) await timers.setImmediate();
      const next = [...due].reduce((a, b) => (b.at < a.at ? b : a), { at: Infinity });
      s.now = Math.min(next.at, end);
      if (next.at > end) return;
      due.delete(next);
      next.f();
    }
  };
  t.after(() => s.pass()); // A waiter that still runs when the mocks are removed would send real requests.
  s.answer = (status, requests = s.open) => {
    for (const r of requests) r.answer(status);
    return s.pass();
  };
  s.count = (op) => s.open.filter((r) => r.op === op).length;
  s.outcome = (call) => call.then(() => ["done", s.now], ({ name }) => [name, s.now]);
  s.client = new Client(s.url, options);
  s.hold = async (n) => {
    s.status = 200;
    const leases = await Promise.all(times(n, (i) => s.client.mutex(`held${i}`).acquire()));
    [s.status, s.sent] = [undefined, []];
    return leases;
  };
  s.fillLongWaits = async () => {
    times(64, (i) => s.client.mutex(`busy${i}`).acquire());
    await s.pass();
    assert.deepEqual(s.open.splice(0).map((r) => r.wait_ms), times(64, () => 10_000));
  };
  return s;
}

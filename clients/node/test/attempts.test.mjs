// The rule for what follows each response to an acquire request. Python's tests read the same cases.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { URL } from "node:url";

import { Attempts, IMMEDIATELY, Outage } from "./internals.mjs";

const { usualLimits, cases } = JSON.parse(readFileSync(new URL("../../testdata/attempts.json", import.meta.url), "utf8"));

const FAILURES = ["unavailable", "paused"];
const REJECTIONS = ["held", "blocked"];
const DENIALS = ["denied", "login-failed"];

/** Drives an Attempts and an Outage as a Claim does. */
class Waiter {
  now = 0;

  constructor(limits, reached, outage = new Outage()) {
    const { waitMs, retryMs, ...others } = { ...usualLimits, ...limits };
    this.limits = { ...others, waitMs: waitMs ?? Infinity, retryMs: retryMs ?? undefined };
    this.attempts = new Attempts(this.limits);
    this.reached = reached;
    this.outage = outage;
  }

  /** Sends a request now, and returns the retry after its response. */
  play(response, tookMs, waitMs) {
    const began = this.now;
    this.attempts.beginning(began);
    this.attempts.sending(began, waitMs ?? Math.min(this.attempts.mayWait(this.reached), 10_000));
    this.now += tookMs;
    if (FAILURES.includes(response)) this.outage.noteFailure(response, () => this.now - began, this.reached);
    if (REJECTIONS.includes(response)) this.outage.end();
    return this.attempts.after(response, this.now, this.reached, this.outage.failures());
  }
}

for (const { name, limits, reached, steps } of cases) {
  test(name, () => {
    const waiter = new Waiter(limits, reached);
    for (const { sentMs, waitMs, lateMs, atMs, response, next } of steps) {
      waiter.now = sentMs;
      assert.equal(waiter.attempts.lateness(sentMs), lateMs);
      const retry = waiter.play(response, atMs - sentMs, waitMs);

      if (next === "stop") assert.equal(retry, undefined);
      else if (next === "now") assert.equal(retry, IMMEDIATELY);
      else {
        const limitMs = next.limitMs === "any" ? retry?.limitMs : (next.limitMs ?? Infinity);
        assert.deepEqual(retry, { backoffMs: next.backoffMs ?? Infinity, limitMs, isOutage: next.outage });
      }
    }
  });
}

test("a failed login is retried for a TTL, even if it is prompt", () => {
  const waiter = new Waiter({ private: true }, true);
  assert.ok(waiter.play("login-failed", 10));
  assert.ok(waiter.play("login-failed", 29_000));
  assert.equal(waiter.play("login-failed", 1000), undefined);
});

test("the waiters of a key share the one retry that a slow failure gets", () => {
  const first = new Waiter({ waitMs: 1000 }, true);
  const second = new Waiter({ waitMs: 1000 }, true, first.outage);
  assert.ok(first.play("unavailable", 6000));
  assert.equal(second.play("unavailable", 6000), undefined);
});

test("only a waiter that has outlasted five seconds of others' failures takes the address for wrong", () => {
  const { attempts } = new Waiter({ private: true }, false);
  const failures = { count: 2, lastedMs: 60_000, reached: false };
  assert.equal(attempts.isAddressWrong(5000, false, failures), true);
  assert.equal(attempts.isAddressWrong(4999, false, failures), false);
  assert.equal(attempts.isAddressWrong(5000, false, { ...failures, count: 1 }), false);
  assert.equal(attempts.isAddressWrong(5000, false, { ...failures, reached: true }), false);
});

/** Yields each sequence that takes one value from each list. */
function* product(first, ...others) {
  if (!first) return yield [];
  for (const rest of product(...others)) for (const value of first) yield [value, ...rest];
}

/** Checks what must hold after any response. `history` has the earlier ones. */
function checkRetry(retry, response, history, { limits, reached, attempts, now }) {
  const { waitMs, retryMs, once } = limits;
  if (response === "refused") return assert.equal(retry, undefined, "a refusal is final");
  if (REJECTIONS.includes(response)) {
    return assert.equal(retry, attempts.beganAt < waitMs ? IMMEDIATELY : undefined, "only a try after the wait ends it");
  }
  if (DENIALS.includes(response)) {
    if (retry) assert.ok(reached && retry.limitMs > 0 && now + retry.limitMs <= waitMs, "a denial never prolongs the wait");
    return;
  }

  if (!retry) return assert.ok(now >= waitMs || !reached, "a waiter outlasts the outage of a known address");
  assert.ok(retry.backoffMs >= 100 && retry.backoffMs <= 1000, "a failure is followed by a backoff");
  const sinceRejection = history.slice(history.findLastIndex((earlier) => REJECTIONS.includes(earlier)) + 1);
  const isFirstFailure = !sinceRejection.some((earlier) => FAILURES.includes(earlier));
  assert.ok(retry.limitMs > 0 || (isFirstFailure && retryMs === undefined), "only the first failure is retried after the end");
  const lastEnd = Math.max(waitMs, once ? 135_000 : 0, attempts.beganAt + (retryMs ?? 5000), now);
  assert.ok(now + retry.limitMs <= lastEnd, "a backoff ends with the time for retries");
}

test("every sequence of three responses obeys the limits", () => {
  const steps = [...product([...REJECTIONS, ...FAILURES, ...DENIALS, "refused"], [10, 6000])];
  const sequences = [...product(steps, steps, steps)];
  const yesOrNo = [false, true];
  for (const [waitMs, retryMs, once, isPrivate, reached] of product([0, 8000, null], [null, 0], yesOrNo, yesOrNo, yesOrNo)) {
    const limits = { waitMs, retryMs, once, private: isPrivate };
    for (const sequence of sequences) {
      const waiter = new Waiter(limits, reached);
      const history = [];
      for (const [response, tookMs] of sequence) {
        const retry = waiter.play(response, tookMs);
        try {
          checkRetry(retry, response, history, waiter);
        } catch (cause) {
          throw new Error(`got ${JSON.stringify({ retry, limits, reached, sequence, step: history.length })}`, { cause });
        }
        if (!retry) break;
        history.push(response);
        waiter.now += Math.min(retry.backoffMs, retry.limitMs);
      }
    }
  }
});

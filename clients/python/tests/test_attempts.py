"""Attempts alone: the cases that it shares with Node, and what must hold for every short sequence."""

import copy
import itertools
import json
import math
import unittest
from pathlib import Path
from typing import NamedTuple

from pawlock._rules.attempts import IMMEDIATELY, LONGEST_PAUSE, RETRY_FOR, Attempts, Limits

TABLE = json.loads((Path(__file__).parents[2] / "testdata" / "attempts.json").read_text())


def seconds(ms):
    return math.inf if ms is None else ms / 1000


def milliseconds(seconds):
    return None if seconds in (None, math.inf) else round(seconds * 1000)


def limits_of(case):
    fields = TABLE["usualLimits"] | case["limits"]
    wait = seconds(fields["waitMs"])
    return Limits(
        began=0,
        wait=wait,
        outage_wait=max(wait, seconds(fields["outageWaitMs"])),
        ttl=seconds(fields["ttlMs"]),
        once=fields["once"],
        private=fields["private"],
        retry=None if fields["retryMs"] is None else seconds(fields["retryMs"]),
    )


def as_in_table(retry, want):
    if retry is None:
        return "stop"
    if retry is IMMEDIATELY:
        return "now"
    any_limit = isinstance(want, dict) and want["limitMs"] == "any"
    limit = "any" if any_limit else milliseconds(retry.limit)
    return {"backoffMs": milliseconds(retry.backoff), "limitMs": limit, "outage": retry.is_outage}


class SharedCases(unittest.TestCase):
    def test_each_response_is_followed_as_the_table_says(self):
        for case in TABLE["cases"]:
            with self.subTest(case["name"]):
                self.play(case)

    def play(self, case):
        attempts = Attempts(limits_of(case))
        for step in case["steps"]:
            sent = seconds(step["sentMs"])
            self.assertEqual(milliseconds(attempts.lateness(sent)), step.get("lateMs"), step)

            attempts.sending(sent, seconds(step["waitMs"]))
            retry = attempts.after(step["response"], seconds(step["atMs"]), case["reached"], down_since=sent)
            self.assertEqual(as_in_table(retry, step["next"]), step["next"], step)


RESPONSES = "held", "blocked", "unavailable", "paused", "denied", "refused"
REJECTIONS = "held", "blocked"
FAILURES = "unavailable", "paused"
TTL = 30


class Step(NamedTuple):
    """One request, and what Attempts has said before and after it."""

    sent: float
    wait: float
    lateness: float | None
    now: float
    response: str
    retry: object


def sequences(attempts, reached, length, earlier=()):
    """Yield each sequence of up to `length` steps. A response comes immediately, or after 20 seconds."""
    sent = earlier[-1].now if earlier else 0
    wait = min(attempts.may_wait(sent, reached), TTL / 3)
    for response, took in itertools.product(RESPONSES, (0, 20)):
        branch = copy.copy(attempts)
        lateness = branch.lateness(sent)
        branch.sending(sent, wait)
        retry = branch.after(response, sent + took, reached, down_since=sent)

        steps = *earlier, Step(sent, wait, lateness, sent + took, response, retry)
        yield steps
        if retry is not None and length > 1:
            yield from sequences(branch, reached, length - 1, steps)


class AllShortSequences(unittest.TestCase):
    def test_the_invariants_hold_after_each_response(self):
        flags = False, True
        for wait, retry, once, private, reached in itertools.product(
            (0, 30, math.inf), (None, 0, 50), flags, flags, flags
        ):
            limits = Limits(0, wait, wait, TTL, once, private, retry)
            for steps in sequences(Attempts(limits), reached, length=4):
                if broken := next(broken_invariants(limits, reached, steps), None):
                    self.fail(f"{broken}: {limits}, reached={reached}, {steps}")


def broken_invariants(limits, reached, steps):
    """Yield each rule that the last step breaks."""
    *earlier, last = steps
    is_final = last.retry is None

    if last.wait > max(limits.wait - last.sent, 0):
        yield "a request waits beyond the caller's wait"
    if last.wait and limits.private and not reached:
        yield "a request waits in a private server that has not reached its store"

    had_holder = any(step.response == "held" for step in earlier)
    is_late = limits.once and earlier and not had_holder
    if last.lateness != (last.sent if is_late else None):
        yield "the lateness is not a once job's wait for the store"

    if last.response == "refused" and not is_final:
        yield "a refusal is retried"
    elif last.response in REJECTIONS:
        is_last_try = last.wait == 0 and last.now >= limits.wait
        if last.retry is not (None if is_last_try else IMMEDIATELY):
            yield "a rejection must be final exactly if it answers a try after the wait"
    elif last.response == "denied" and not is_final:
        if not reached:
            yield "a denial is retried although the address has never responded"
        if not 0 < last.retry.limit <= limits.wait - last.now:
            yield "a denial is retried without a pause, or beyond the wait"
    elif last.response in FAILURES:
        yield from broken_by_failure(limits, reached, steps)


def broken_by_failure(limits, reached, steps):
    last = steps[-1]
    since_rejection = itertools.takewhile(lambda step: step.response not in REJECTIONS, reversed(steps))
    outage = [step for step in since_rejection if step.response in FAILURES]
    lasted = last.now - outage[-1].sent
    retry_for = RETRY_FOR if limits.retry is None else limits.retry
    is_pause = last.response == "paused"
    owes_retry = len(outage) == 1 and limits.retry is None and not is_pause
    doubts_address = not reached and (limits.private or limits.wait == math.inf) and not is_pause

    if last.retry is None:
        if owes_retry:
            yield "the first failure is final"
        if last.now < limits.wait and not doubts_address:
            yield "an outage ends the wait early"
        if not is_pause and lasted < retry_for:
            yield "an outage is not retried for long enough"
        if is_pause and limits.once and last.now < LONGEST_PAUSE:
            yield "a once job does not wait for a pause"
        return

    if not 0 < last.retry.backoff <= 1:
        yield "a failure is retried without a backoff, or after too long"
    if owes_retry or (is_pause and limits.once):
        return
    if last.now >= limits.wait and lasted >= retry_for:
        yield "an outage is retried after the wait and the time for retries"
    if doubts_address and lasted >= max(retry_for, RETRY_FOR):
        yield "a wrong address is not reported"

"""Attempts alone."""

import json
import math
import unittest
from pathlib import Path

from pawlock._rules.attempts import IMMEDIATELY, Attempts, Limits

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

"""The rule for hand-overs alone: the cases that it shares with Node."""

import json
import math
import unittest
from pathlib import Path

from pawlock._rules.streak import Streak, hope, wants_block

TABLE = json.loads((Path(__file__).parents[2] / "testdata" / "hand-overs.json").read_text())


def seconds(ms):
    return math.inf if ms is None else ms / 1000


class SharedCases(unittest.TestCase):
    def test_hopes(self):
        self.assertTrue(TABLE["hopes"])
        for case in TABLE["hopes"]:
            with self.subTest(case["name"]):
                got = hope(seconds(case["waitMs"]), case["callers"])
                self.assertAlmostEqual(got, seconds(case["hopeMs"]))

    def test_blocks(self):
        self.assertTrue(TABLE["blocks"])
        for case in TABLE["blocks"]:
            with self.subTest(case["name"]):
                self.assertEqual(wants_block(case["wasQueued"], case["followers"]), case["wantsBlock"])

    def test_streaks(self):
        self.assertTrue(TABLE["streaks"])
        for case in TABLE["streaks"]:
            with self.subTest(case["name"]):
                self.play(TABLE["usualGrant"] | case["grant"], case)

    def play(self, grant, case):
        fields = {"token": grant["token"], "block": grant["block"], "left_ms": grant["leftMs"]}
        streak = Streak(fields, seconds(grant["waitedMs"]), seconds(grant["receivedAtMs"]))
        self.assertEqual(streak.token, grant["token"])
        self.assertAlmostEqual(streak.turn_ends_at, seconds(case["turnEndsAtMs"]))

        for step in case["steps"]:
            if step.get("renew"):
                streak.end()
                continue

            has_heir = step["heir"] is not None
            self.assertEqual(streak.may_hand_over(seconds(step["releaseAtMs"])), has_heir, step)
            if has_heir:
                streak.handed_over()
                self.assertEqual(streak.token, step["heir"])

"""Holdings and Wait alone: the cases that they share with Go and Node."""

import json
import math
import unittest
from pathlib import Path

from pawlock._rules.holdings import Caller, Entry, Holdings, Wait
from pawlock._rules.size import UNLIMITED, Size

TABLE = json.loads((Path(__file__).parents[2] / "testdata" / "own-holder.json").read_text())
KINDS = "add", "remove", "lose", "send", "confirm", "next", "renewed"


def seconds(ms):
    return math.inf if ms is None else ms / 1000


class Player:
    """The client of one case. Each kind of step is a method, which returns its results as in the table."""

    def __init__(self):
        self.now = 0
        self.holdings = Holdings()
        self.entries, self.names, self.waits, self.doubts = {}, {}, {}, {}

    def add(self, name, step):
        step = TABLE["usualAdd"] | step
        size = Size(step["weight"], step["capacity"] or UNLIMITED)
        entry = self.entries[name] = Entry(step["key"], step.get("claim", name), size)
        self.names[entry] = name
        rivals = self.holdings.add(entry)
        limits = seconds(step["patienceMs"]), seconds(step.get("storeWaitMs", 0))
        caller = Caller(seconds(step["waitMs"]), step["resumes"], *limits)
        self.waits[name] = Wait(entry, rivals, caller, self.now)
        return {"rivals": [self.names[rival.entry] for rival in rivals]}

    def remove(self, name, _):
        self.holdings.remove(self.entries[name])
        return {}

    def lose(self, name, step):
        step = TABLE["usualLose"] | step
        margin = self.holdings.lose(
            self.entries[name], step["forced"], step["working"], seconds(step["ttlMs"])
        )
        return {"marginMs": round(margin * 1000)}

    def send(self, name, step):
        self.doubts[step["request"]] = self.entries[name].doubts
        return {}

    def confirm(self, name, step):
        self.entries[name].confirm(self.doubts[step["request"]])
        return {"askAgain": self.entries[name].is_in_doubt()}

    def next(self, name, _):
        step = self.waits[name].next(self.now)
        if step is None:
            return {"do": "renew"}
        got = {"do": step.do, "blocker": self.names[step.blocker]}
        if step.do == "sleep":
            got |= {"ask": [self.names[entry] for entry in step.ask], "forMs": round(step.longest * 1000)}
        return got

    def renewed(self, name, step):
        return {"do": self.waits[name].renewed(step["result"]).replace("start_over", "startOver")}


class SharedCases(unittest.TestCase):
    def test_each_step_has_the_result_in_the_table(self):
        cases = [case for case in TABLE["cases"] if "python" in case.get("only", "python")]
        self.assertTrue(cases)
        for case in cases:
            with self.subTest(case["name"]):
                self.play(case)

    def play(self, case):
        player = Player()
        for step in case["steps"]:
            if "atMs" in step:
                player.now = seconds(step["atMs"])
            (kind,) = (kind for kind in KINDS if kind in step)
            got = getattr(player, kind)(step[kind], step)
            self.assertEqual(got, {name: step.get(name) for name in got}, step)

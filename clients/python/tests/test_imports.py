import graphlib
import pathlib
import re
import unittest

import pawlock


def imports(pattern):
    graph = {}
    for path in pathlib.Path(pawlock.__file__).parent.glob(pattern):
        found = re.findall(r"from \.+(?:_transport\.?)?(\w*) import (.*)", path.read_text())
        graph[path.stem] = {one for module, names in found for one in (module or names).split(", ")}
    return graph


class Imports(unittest.TestCase):
    def test_no_circle_even_for_types(self):
        graph = imports("**/*.py")
        self.assertIn("_tasks", graph["_lock"])
        graphlib.TopologicalSorter(graph).prepare()

    def test_the_transport_knows_no_lease(self):
        graph = imports("_transport/*.py")
        self.assertEqual(
            set().union(*graph.values()) - set(graph),
            {"_clock", "_errors", "_hosts", "_native", "_signals", "_workers"},
        )

"""Lets pytest, and the processes that the tests start, import the package from src.

This file is outside of tests, because test/clients copies that folder to test the installed package.
"""

import os
import shutil
import sys
from pathlib import Path

import pytest


def pytest_configure() -> None:
    if not shutil.which("pawl"):
        raise pytest.UsageError(
            "The tests need pawl in PATH. In the root of the repository, run:\n"
            '  go build -o .bin/ ./cmd/pawl && export PATH="$PWD/.bin:$PATH"'
        )
    source = str(Path(__file__).parent / "src")
    sys.path.insert(0, source)
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [source, os.environ.get("PYTHONPATH")]))

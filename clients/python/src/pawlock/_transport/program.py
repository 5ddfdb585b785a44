"""Finds and runs the pawl binary, which the platform wheels include."""

import os
import sys

from .system import PROGRAM_FILE, become, which

BUNDLED = os.path.join(os.path.dirname(os.path.dirname(__file__)), "bin", PROGRAM_FILE)


def find(program: "str | os.PathLike[str]") -> str | None:
    return BUNDLED if program == "pawl" and os.path.exists(BUNDLED) else which(os.fspath(program))


def main() -> None:
    """Run the bundled binary. This is the entry point of a platform wheel's `pawl` command."""
    become([BUNDLED, *sys.argv[1:]])

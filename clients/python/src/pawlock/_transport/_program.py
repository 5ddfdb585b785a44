"""The program pawl, which the wheel for a system contains."""

import os
import sys

from ._system import PROGRAM_FILE, become, which

BUNDLED = os.path.join(os.path.dirname(os.path.dirname(__file__)), "bin", PROGRAM_FILE)


def find(program: "str | os.PathLike[str]") -> str | None:
    return BUNDLED if program == "pawl" and os.path.exists(BUNDLED) else which(os.fspath(program))


def main() -> None:
    """Become the program. This is the command pawl that such a wheel installs."""
    become([BUNDLED, *sys.argv[1:]])

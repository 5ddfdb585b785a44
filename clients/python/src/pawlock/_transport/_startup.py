"""The command line of a private server, and what it prints when it starts."""

import json
from collections.abc import Callable

from .._errors import PawlError

START_TIMEOUT = 60.0
ARGUMENTS = ["serve", "--private", "--color=never", "--log-format=text"]


def read_start(read: Callable[[int], bytes]) -> tuple[str, list[str]]:
    """Return the socket that the server names, and the lines before that. Raise its advice if it ends."""
    text = b""
    while part := read(4096):
        text += part
        lines = text.decode(errors="replace").split("\n")[:-1]
        for i, line in enumerate(lines):
            if line.startswith('{"socket":'):
                return json.loads(line)["socket"], lines[:i]
    advice = text.decode(errors="replace").strip() or "pawl serve exited without a message"
    if "unknown flag: --private" in advice:
        raise PawlError("a store URL needs version 0.2.0 or later of the pawl binary: upgrade it")
    raise (ValueError if advice.endswith("exit 78") else PawlError)(advice)

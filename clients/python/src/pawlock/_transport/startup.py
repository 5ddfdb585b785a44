"""The command line of a private server, and what it prints when it starts."""

import json
from collections.abc import Callable
from typing import Any, NamedTuple

from .._errors import PawlError
from .._rules.multi_wait import Traits

START_TIMEOUT = 60.0
ARGUMENTS = ["serve", "--private", "--color=never", "--log-format=text"]


class Start(NamedTuple):
    socket: str
    upgrade: str  # the multiplexing protocol that the server offers
    warnings: list[str]
    traits: Traits


def read_start(read: Callable[[int], bytes]) -> Start:
    """Read the server's output until it is listening. If it exits instead, raise its message as an error."""
    text = b""
    while part := read(4096):
        text += part
        lines = text.decode(errors="replace").split("\n")[:-1]
        for i, line in enumerate(lines):
            # A password command writes to the same stream, and its last line may lack a newline.
            if (start := line.find('{"socket":')) >= 0:
                fields = json.loads(line[start:])
                warnings = [*lines[:i], line[:start]] if start else lines[:i]
                return Start(fields["socket"], fields["upgrade"], warnings, _traits_of(fields))
    advice = text.decode(errors="replace").strip() or "pawl serve exited without a message"
    raise (ValueError if advice.endswith("exit 78") else PawlError)(advice)


def _traits_of(start_line: dict[str, Any]) -> Traits:
    match start_line:
        case {"traits": {"costly_writes": bool(costly_writes), "waiters_hold_back": bool(must_queue)}}:
            return Traits(costly_writes, must_queue)
    return Traits()

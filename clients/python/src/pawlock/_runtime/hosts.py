"""Detects web server and framework settings that break a lock or its private server."""

import logging
import os
import sys
from typing import Any

from .._errors import PawlError


def require_threads() -> None:
    """Fail if uWSGI has threads disabled. It then holds the GIL between requests, which stops renewals."""
    if "uwsgi" in sys.modules and not getattr(sys.modules["uwsgi"], "has_threads", True):
        raise PawlError("uWSGI runs no threads, so no lock would be renewed: start it with --enable-threads")


def warn_of_zombies() -> None:
    """Warn if an RQ worker is PID 1. It forks for each job, and never reaps that fork's private server."""
    if "RQ_JOB_ID" in os.environ and os.getppid() == 1:
        logging.getLogger("pawlock").warning(
            "this RQ worker is PID 1, so each job that creates a client leaves a zombie process. "
            "Create the client before the worker forks: see docs/reference/python.md#rq"
        )


def refuse_open_transaction(key: str) -> None:
    """Raise RuntimeError inside a Django transaction, other than a TestCase's."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    if connections is None or not sys.modules["django.conf"].settings.configured:
        return

    for alias in connections:
        # Read the private attribute, which creates no connection.
        connection = getattr(getattr(connections, "_connections", None), alias, None)
        if getattr(connection, "in_atomic_block", False) and not _belongs_to_test(connection):
            raise RuntimeError(
                f"lock {key!r} would be released before Django commits, so the next holder would read old "
                "rows. Put transaction.atomic inside the lock. With ATOMIC_REQUESTS, decorate the view with "
                "transaction.non_atomic_requests. In a signal handler, take the lock in a function that you "
                "pass to transaction.on_commit. If the lock guards no rows, pass guards_rows=False"
            )


def _belongs_to_test(connection: Any) -> bool:
    if hasattr(connection, "atomic_blocks"):
        return all(getattr(block, "_from_testcase", False) for block in connection.atomic_blocks)

    # Before Django 4.1, a TestCase only turns this flag off.
    return not getattr(sys.modules["django.db.transaction"].Atomic, "_ensure_durability", True)

"""The threads that send the requests of asyncio tasks.

Starting a thread blocks the event loop, so an idle thread takes the next job. The number of threads has no
limit, because waiters would fill a limited pool and keep the holder from releasing.
"""

import contextvars
import functools
import os
import sys
import threading
from collections.abc import Callable
from queue import Empty, SimpleQueue
from typing import TypeAlias

from . import native

IDLE_FOR = 0.5

Inbox: TypeAlias = "SimpleQueue[Callable[[], None]]"

# The inboxes of the idle threads. There is no mutex, which a fork could leave locked: pop and popitem are
# atomic. A forked child has none of these threads, so they are keyed by pid. The fork hook alone is not
# enough, because uWSGI forks without calling it. The hook is for a descendant that gets the same pid.
_idle: dict[int, dict[Inbox, bool]] = {}
if sys.platform != "win32":
    os.register_at_fork(after_in_child=_idle.clear)


def start(job: Callable[[], None]) -> None:
    """Run job in a daemon thread. Raise RuntimeError if none can be started."""
    # Don't reuse threads in these two cases. An idle green thread would block all others, and while Python
    # exits, an idle thread never runs again.
    if native.green() or sys.is_finalizing():
        threading.Thread(target=job, name="pawl request", daemon=True).start()
        return
    idle = _idle.setdefault(os.getpid(), {})
    try:
        inbox, _ = idle.popitem()  # the most recently used, so that the extra threads of a burst exit
    except KeyError:
        inbox = SimpleQueue()
        threading.Thread(target=_work, args=(inbox, idle), name="pawl request", daemon=True).start()
    inbox.put(functools.partial(_context_of_new_thread().run, job))


def _context_of_new_thread() -> contextvars.Context:
    """Return a new thread's context, so that log handlers don't see an earlier job's variables."""
    inherits = getattr(sys.flags, "thread_inherit_context", False)  # since Python 3.14
    return contextvars.copy_context() if inherits else contextvars.Context()


def _work(inbox: Inbox, idle: dict[Inbox, bool]) -> None:
    while True:
        try:
            job = inbox.get(timeout=IDLE_FOR)
        except Empty:
            if idle.pop(inbox, False):
                return
            continue  # start has taken the inbox, and is about to put a job into it
        job()
        del job  # It refers to a client, whose private server runs until the last reference is gone.
        idle[inbox] = True

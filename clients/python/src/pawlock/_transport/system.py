"""Selects how this operating system finds, runs and connects to the pawl binary."""

import sys

if sys.platform == "win32":
    from .windows import MAX_IDLE, PROGRAM_FILE, Process, Users, become, which
else:
    from .unix import MAX_IDLE, PROGRAM_FILE, Process, Users, become, which

__all__ = ["MAX_IDLE", "PROGRAM_FILE", "Process", "Users", "become", "which"]

"""Finds the running event loop."""

import asyncio

# Returns the loop or None. get_running_loop raises instead, which would slow down every lock in a thread.
running_loop = asyncio._get_running_loop

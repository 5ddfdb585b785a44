"""Settings that make PostgreSQL end a transaction which can no longer commit.

An open transaction keeps the fence's row locked, and so blocks the next holder. The settings last for one
transaction, which also works behind PgBouncer. Those that are already stricter, or that the server lacks, are
skipped. Go's fence/fencesql/limits.go and Node's limits.ts set the same.
"""

import math

SHORTEST_SILENCE = 30  # A brief network fault must not end a transaction.
LONGEST_TIMEOUT_MS = 2**31 - 1  # PostgreSQL rejects longer ones.

KEEPALIVES = """(SELECT count(set_config(name, wanted::text, true))
FROM (VALUES ('tcp_keepalives_idle', {0}), ('tcp_keepalives_interval', {1}), ('tcp_keepalives_count', 3))
    AS limits (name, wanted)
WHERE current_setting(name, true)::int > wanted)"""

# The value of tcp_user_timeout has no unit, so "ms" is added. Each timeout is set to 0 first, because
# PostgreSQL does not shorten a running timer.
TIMEOUTS = """(SELECT count(set_config(name, '0', true) || set_config(name, '{0}ms', true))
FROM unnest(ARRAY['idle_in_transaction_session_timeout', 'transaction_timeout',
    'lock_timeout'{1}]) name, current_setting(name, true) setting
WHERE (CASE WHEN setting ~ '[a-z]' THEN setting ELSE setting || 'ms' END)::interval
    NOT BETWEEN '1ms' AND '{0}ms')"""

# This also ends a session that is stuck in sending a result. But Linux then ignores the count of keepalives,
# so it is set only if it is the shorter limit.
AND_USER_TIMEOUT = ", 'tcp_user_timeout'"

SHORTEST_ROW_WAIT = 5  # Even a try must outlast the commit or rollback of the previous holder.

# The work gets its own lock_timeout back, which pawl.lock_timeout keeps meanwhile.
LIMIT_ROW_WAIT = """set_config('pawl.lock_timeout', current_setting('lock_timeout'), true) || CASE
WHEN current_setting('lock_timeout')::interval BETWEEN '1ms' AND ('{0}' || 'ms')::interval THEN ''
ELSE set_config('lock_timeout', '{0}', true) END"""
RESTORE_ROW_WAIT = "left(set_config('lock_timeout', current_setting('pawl.lock_timeout'), true), length(''))"


def limit_row_wait(left: float) -> tuple[str, str]:
    """Return SQL expressions that limit the wait for a row, and that undo this. The second one yields ''."""
    ms = max(left, SHORTEST_ROW_WAIT) * 1000
    if ms >= LONGEST_TIMEOUT_MS:
        return "''", "''"
    return LIMIT_ROW_WAIT.format(math.ceil(ms)), RESTORE_ROW_WAIT


def set_keepalives(ttl: float) -> str:
    """Return a SQL expression that drops a machine which is cut off for ttl. A slow one still answers."""
    # The first keepalive goes out after half of the silence, and three more intervals fill the rest.
    silence = max(ttl, SHORTEST_SILENCE)
    return KEEPALIVES.format(math.floor(silence / 2), math.floor(silence / 6))


def set_timeouts(max_hold: float, ttl: float) -> str:
    """Return a SQL expression that ends the transaction after max_hold, when it can't commit anyway."""
    ms = max_hold * 1000
    user_timeout = AND_USER_TIMEOUT if max_hold <= max(ttl, SHORTEST_SILENCE) else ""
    return TIMEOUTS.format(math.ceil(ms), user_timeout) if ms < LONGEST_TIMEOUT_MS else "0"

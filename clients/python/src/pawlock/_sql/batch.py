"""Fences all keys of a transaction that pawl has begun: in one statement, or on MySQL in two.

Anything unusual falls back to a Guard for each key. Every guard locks the rows in the order of their keys,
so two transactions can't deadlock.
"""

from typing import Any, NamedTuple

from .cursors import ON_PRIMARY
from .fence import Guard, Steps

MAX_BATCH = 500  # This limits the size of a statement.
INSERT = "INSERT INTO pawl_fence (resource, lock_name, exclusive, shared)"
HIGHEST = "greatest(pawl_fence.exclusive, pawl_fence.shared)"

Row = tuple[str, str, int]  # a resource and its lock name in hex, and a token


class Around(NamedTuple):
    """Text expressions that PostgreSQL evaluates before it waits for the rows, and after that."""

    before: str
    after: str


def fence_all(guards: list[Guard], cursor: Any, dialect: str, around: Around) -> Steps[str]:
    """Check the tokens of guards, which are exclusive and sorted. On PostgreSQL, return around.after."""
    rows = [row for guard in guards if (row := guard.batch_row())]
    fits = len(rows) == len(guards) <= MAX_BATCH

    if fits and dialect == "postgres":
        accepted, after = (yield _postgres_batch(rows, around)).split(" ")
        if int(accepted) == len(rows):
            return after
    if fits and dialect == "mysql":
        yield _mysql_batch(rows)
        if int((yield _mysql_count(rows))) == len(rows):
            return ""

    # This also finds out which token was rejected, and why.
    if dialect == "postgres":
        yield f"{ON_PRIMARY} SELECT {around.before} AS mark"
    for guard in guards:
        yield from guard.record(cursor)
    return (yield f"{ON_PRIMARY} SELECT {around.after} AS mark") if dialect == "postgres" else ""


def _postgres_batch(rows: list[Row], around: Around) -> str:
    # With a list for each column, asyncpg needs one prepared statement for any number of keys.
    columns = (",".join(map(str, column)) for column in zip(*rows, strict=True))
    arrays = ", ".join(f"string_to_array('{column}', ',')" for column in columns)
    return f"""{ON_PRIMARY} WITH raised AS ({INSERT}
    SELECT convert_from(decode(resource, 'hex'), 'UTF8'), convert_from(decode(lock_name, 'hex'), 'UTF8'),
        token::bigint, 0
    FROM unnest({arrays}) WITH ORDINALITY AS wanted (resource, lock_name, token, place)
    WHERE (SELECT {around.before}) <> '' ORDER BY place
    ON CONFLICT (resource) DO UPDATE SET exclusive = excluded.exclusive
    WHERE pawl_fence.lock_name = excluded.lock_name AND {HIGHEST} <= excluded.exclusive
    RETURNING true)
SELECT (SELECT count(*) FROM raised) || ' ' || {around.after} AS mark"""


def _mysql_batch(rows: list[Row]) -> str:
    values = ", ".join(f"(X'{resource}', X'{key}', {token:d}, 0)" for resource, key, token in rows)
    is_accepted = f"lock_name = VALUES(lock_name) AND {HIGHEST} <= VALUES(exclusive)"
    return (
        f"{INSERT} VALUES {values} "
        f"ON DUPLICATE KEY UPDATE exclusive = IF({is_accepted}, VALUES(exclusive), exclusive)"
    )


def _mysql_count(rows: list[Row]) -> str:
    is_ours = " OR ".join(
        f"(resource = X'{resource}' AND lock_name = X'{key}' AND {HIGHEST} = {token:d})"
        for resource, key, token in rows
    )
    # Without the hint, a scan of a small table would lock the rows of other keys.
    return f"SELECT count(*) FROM pawl_fence FORCE INDEX (PRIMARY) WHERE {is_ours} FOR UPDATE"

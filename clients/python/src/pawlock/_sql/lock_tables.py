"""The tables of a SQL store. They are those of Go's sqlstore.Migration, which also explains the columns."""

from .fence import known_dialect

DAY_INDEX = "CREATE INDEX IF NOT EXISTS pawl_lock_day ON pawl_lock (day)"
STATEMENTS = {
    "postgres": (
        (
            'CREATE TABLE IF NOT EXISTS pawl_lock (name text COLLATE "C" NOT NULL PRIMARY KEY, '
            "version bigint NOT NULL, day integer NOT NULL, state text NOT NULL) WITH (fillfactor = 50)"
        ),
        DAY_INDEX,
    ),
    "mysql": (
        (
            "CREATE TABLE IF NOT EXISTS pawl_lock (name varbinary(255) NOT NULL PRIMARY KEY, "
            "version bigint NOT NULL, day integer NOT NULL, state mediumblob NOT NULL, KEY (day)) "
            "ENGINE=InnoDB"
        ),
    ),
    "sqlite": (
        (
            "CREATE TABLE IF NOT EXISTS pawl_lock (name TEXT NOT NULL PRIMARY KEY, "
            "version INTEGER NOT NULL, day INTEGER NOT NULL, state TEXT NOT NULL) WITHOUT ROWID"
        ),
        DAY_INDEX,
    ),
}


def lock_tables(dialect: str) -> list[str]:
    """Return the SQL statements that create pawl_lock, for a client that keeps its locks in a SQL database.

    dialect is "postgres", "mysql" or "sqlite". Run the statements once, in a migration. Django's RunSQL takes
    the list, and Alembic's op.execute one statement at a time. Fencing needs fence_table as well.
    """
    return list(STATEMENTS[known_dialect(dialect)])

"""Fences through cursors that fetch rows only for SELECT. test/clients runs it.

select_only.py POSTGRES, with an empty database.
"""

import sys
import unittest

import psycopg

from pawlock import MemoryClient, StaleTokenError, fence_table


class Cursor:
    """After any other statement than SELECT, fetchall returns otherwise(self)."""

    def __init__(self, db, otherwise):
        self.db, self.otherwise = db, otherwise

    def execute(self, sql):
        result, self.selected = self.db.execute(sql), sql.startswith("SELECT")
        if self.selected:
            self.rows = result.fetchall()

    def fetchall(self):
        return self.rows if self.selected else self.otherwise(self)


class AsyncCursor(Cursor):
    async def execute(self, sql):
        super().execute(sql)

    async def fetchall(self):
        return super().fetchall()


def no_results(_):
    error = psycopg.ProgrammingError("no results to fetch")
    error.pgcode = None  # as in psycopg2
    raise error


class SelectOnly(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.client = self.enterContext(MemoryClient())
        self.db = self.enterContext(psycopg.connect(sys.argv[1], autocommit=True))
        self.db.execute("DROP TABLE IF EXISTS pawl_fence")

    def lease(self):
        with self.client.mutex("k") as lease:
            return lease

    async def fence(self, lease, cursor):
        with self.db.transaction():
            if isinstance(cursor, AsyncCursor):
                await lease.fence_async(cursor, "postgres")
            else:
                lease.fence(cursor, "postgres")

    async def test_a_stale_token_is_rejected(self):
        self.db.execute(fence_table("postgres"))
        for name, otherwise in {
            "no rows": lambda _: [],
            "None": lambda _: None,
            "a row count": lambda _: [(1,)],
            "an error": no_results,
            "the rows of the last SELECT": lambda cursor: cursor.rows,
        }.items():
            for cursor in Cursor(self.db, otherwise), AsyncCursor(self.db, otherwise):
                with self.subTest(name, cursor=type(cursor).__name__):
                    earlier, later = self.lease(), self.lease()
                    await self.fence(earlier, cursor)
                    await self.fence(later, self.db.cursor())
                    with self.assertRaises(StaleTokenError):
                        await self.fence(earlier, cursor)
                    await self.fence(self.lease(), cursor)
                    with self.assertRaises(StaleTokenError):
                        await self.fence(later, self.db.cursor())

    def test_a_pipeline_reports_the_error_of_the_upsert_in_fetchall(self):
        with self.assertRaises(psycopg.errors.UndefinedTable), self.db.transaction(), self.db.pipeline():
            self.lease().fence(self.db.cursor(), "postgres")


unittest.main(argv=sys.argv[:1])

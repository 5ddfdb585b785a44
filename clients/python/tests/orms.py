"""Fences the transactions of SQLAlchemy, SQLModel and asyncpg. test/clients runs it.

orms.py POSTGRES MYSQL SQLITE [TEST...], with three empty databases. POSTGRES defaults to SERIALIZABLE.
"""

import importlib
import inspect
import sys
import unittest
import warnings
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import sqlalchemy
from sqlalchemy.orm import Session, declarative_base, scoped_session, sessionmaker

from pawlock import MemoryClient, PawlError, StaleTokenError, fence_table

POSTGRES, MYSQL, SQLITE = sys.argv[1:4]
URLS = {
    "postgres": POSTGRES.replace("postgres:", "postgresql+psycopg2:"),
    "mysql": MYSQL.replace("mysql:", "mysql+pymysql:"),
    "sqlite": f"sqlite:///{SQLITE}",
}
KEYS = ["a ? ?? \\? %s %(b)s % :c \\:d $1 'e' \"f\" `g`", "🔒"]


class Rollback(Exception):
    pass


class Account(declarative_base()):
    __tablename__ = "account"
    id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    balance = sqlalchemy.Column(sqlalchemy.Integer)


async def settled(result):
    return await result if inspect.isawaitable(result) else result


class Checks(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.client = self.enterContext(MemoryClient())

    def lease(self, key):
        with self.client.mutex(key) as lease:
            return lease

    def engine(self, dialect, **options):
        return sqlalchemy.create_engine(URLS[dialect], poolclass=sqlalchemy.pool.NullPool, **options)

    def execute(self, dialect, sql):
        with self.engine(dialect).begin() as connection:
            connection.exec_driver_sql(sql)

    async def check(self, dialect, method, transaction, autocommit, database_error):
        """transaction and autocommit return async context managers, for what the lease's method gets."""

        async def fence(lease, block=transaction, method=method, rollback=False):
            with suppress(Rollback):
                async with block() as db:
                    await settled(getattr(lease, method)(db, dialect))
                    if rollback:
                        raise Rollback

        self.execute(dialect, "DROP TABLE IF EXISTS pawl_fence")
        with self.assertRaises(database_error) as caught:
            await fence(self.lease("k"))
        self.assertIn(f'fence_table("{dialect}")', *caught.exception.__notes__)
        self.execute(dialect, fence_table(dialect))

        for key in KEYS:
            earlier, later = self.lease(key), self.lease(key)
            await fence(later, rollback=True)
            await fence(earlier)
            await fence(later)
            with self.assertRaises(StaleTokenError):
                await fence(earlier)
            with self.assertRaises(StaleTokenError), self.engine(dialect).begin() as connection:
                earlier.fence(connection.connection.cursor(), dialect)  # The driver finds the same row.

        if dialect == "postgres":  # Transactions on unrelated keys both commit.
            self.execute(dialect, "ANALYZE pawl_fence")  # From now on, a SELECT scans all of the small table.
            async with transaction() as db:
                await settled(getattr(self.lease(KEYS[0]), method)(db, dialect))
                await fence(self.lease(KEYS[1]))
            later = self.lease(KEYS[1])

        with self.assertRaisesRegex(PawlError, "no transaction is open"):
            await fence(later, autocommit)
        with self.assertRaisesRegex(TypeError, rf"write .*lease\.{method}\("):
            await fence(later, method="fence" if method == "fence_async" else "fence_async")

    async def check_sqlalchemy(self, dialect, method, engine, connect):
        @asynccontextmanager
        async def block(engine=engine):
            db = await settled(connect(engine))
            try:
                yield db  # Without begin(), so that commit() does nothing unless SQLAlchemy saw a statement.
                await settled(db.commit())
            finally:
                await settled(db.close())

        autocommit = engine.execution_options(isolation_level="AUTOCOMMIT")
        await self.check(dialect, method, block, lambda: block(autocommit), sqlalchemy.exc.DBAPIError)

    async def check_async_sqlalchemy(self, connects):
        aio = importlib.import_module("sqlalchemy.ext.asyncio")
        for dialect, driver in {"postgres": "postgresql+asyncpg", "sqlite": "sqlite+aiosqlite"}.items():
            url = sqlalchemy.make_url(URLS[dialect]).set(drivername=driver)
            engine = aio.create_async_engine(url, poolclass=sqlalchemy.pool.NullPool)
            for name, connect in connects.items():
                with self.subTest(name, dialect=dialect):
                    await self.check_sqlalchemy(dialect, "fence_async", engine, connect)


class SQLModel(Checks):
    async def test_sqlmodel(self):
        session = importlib.import_module("sqlmodel").Session
        await self.check_sqlalchemy("postgres", "fence", self.engine("postgres"), session)
        async_session = importlib.import_module("sqlmodel.ext.asyncio.session").AsyncSession
        await self.check_async_sqlalchemy({"AsyncSession": async_session})


class ORMs(Checks):
    async def test_sqlalchemy(self):
        for dialect in URLS:
            for name, connect in {
                "Connection": lambda engine: engine.connect(),
                "Session": Session,
                "scoped_session": lambda engine: scoped_session(sessionmaker(engine)),
            }.items():
                with self.subTest(name, dialect=dialect):
                    await self.check_sqlalchemy(dialect, "fence", self.engine(dialect, future=True), connect)
        with self.assertRaisesRegex(TypeError, "SQLAlchemy session or connection"):
            self.lease("k").fence(self.engine("sqlite"), "sqlite")

    async def test_async_sqlalchemy(self):
        aio = importlib.import_module("sqlalchemy.ext.asyncio")
        await self.check_async_sqlalchemy(
            {
                "AsyncConnection": lambda engine: engine.connect(),
                "AsyncSession": aio.AsyncSession,
                "scoped": lambda engine: aio.async_scoped_session(aio.async_sessionmaker(engine), lambda: 0),
            }
        )

    async def test_asyncpg(self):
        asyncpg = importlib.import_module("asyncpg")

        @asynccontextmanager
        async def transaction():
            async with pool.acquire() as connection, connection.transaction():
                yield connection

        async with asyncpg.create_pool(POSTGRES, min_size=1) as pool:
            await self.check(
                "postgres", "fence_async", transaction, pool.acquire, asyncpg.UndefinedTableError
            )
            with self.assertRaisesRegex(PawlError, "no transaction is open"):
                await self.lease("k").fence_async(pool, "postgres")

    async def test_a_wrapper_of_asyncpg_needs_no_parameters(self):
        self.execute("postgres", fence_table("postgres"))
        db = await importlib.import_module("asyncpg").connect(POSTGRES)
        self.addAsyncCleanup(db.close)
        wrapper = SimpleNamespace(execute=db.execute, fetchval=lambda sql: db.fetchval(sql))
        earlier, later = self.lease("wrapped"), self.lease("wrapped")
        async with db.transaction():
            await later.fence_async(wrapper, "postgres")
            with self.assertRaises(StaleTokenError):
                await earlier.fence_async(wrapper, "postgres")

    async def test_the_statement_cache_of_asyncpg_does_not_grow(self):
        self.execute("postgres", fence_table("postgres"))
        db = await importlib.import_module("asyncpg").connect(POSTGRES)
        self.addAsyncCleanup(db.close)
        for number in range(20):
            async with db.transaction():
                await self.lease(f"cached/{number % 10}").fence_async(db, "postgres")
        cached = await db.fetch("SELECT statement FROM pg_prepared_statements")
        self.assertEqual(len([sql for (sql,) in cached if "pawl_fence" in sql]), 1, cached)

    def test_a_loaded_object_is_stale_and_causes_no_warning(self):
        """The manual describes this trap. A warning for it would also fire in correct programs."""
        for dialect in "postgres", "mysql":
            engine = self.engine(dialect, isolation_level="READ COMMITTED" if dialect == "postgres" else None)
            Account.metadata.drop_all(engine)
            Account.metadata.create_all(engine)
            self.execute(dialect, fence_table(dialect))
            self.execute(dialect, "INSERT INTO account VALUES (1, 0)")
            with Session(engine) as session, self.assertNoLogs("pawlock"), warnings.catch_warnings():
                warnings.simplefilter("error")
                lease = self.lease("account/1")
                lease.fence(session, dialect, "first")
                account = session.get(Account, 1)
                self.execute(dialect, "UPDATE account SET balance = 10")
                lease.fence(session, dialect, "second")
                self.assertIs(session.query(Account).one(), account)
                self.assertEqual(account.balance, 0)

    def test_a_connection_without_begin(self):
        self.execute("postgres", fence_table("postgres"))
        with self.engine("postgres").connect() as connection:
            if sqlalchemy.__version__.startswith("1."):  # It commits after each write.
                with self.assertRaisesRegex(PawlError, "no transaction is open"):
                    self.lease("k").fence(connection, "postgres")
            else:
                self.lease("k").fence(connection, "postgres")
                self.assertTrue(connection.in_transaction())


unittest.main(argv=[sys.argv[0], *sys.argv[4:]])

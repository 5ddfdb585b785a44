"""Repeats a transaction for a costedLibrary of test/clients: repeater.py LIBRARY."""

import asyncio
import os
import sys
from contextlib import asynccontextmanager, contextmanager
from urllib.parse import urlsplit

import pawlock

LIBRARY, URL = sys.argv[1], os.environ["DATABASE_URL"]
UPDATE = "UPDATE counter SET value = value + 1"
client = pawlock.MemoryClient(ttl=600, wait=600, max_hold=600)


async def open_library():
    """Return what Lock.transaction takes, what begins a plain transaction, and the work."""
    if LIBRARY == "django":
        return open_django()
    if "session" in LIBRARY:
        return open_sessions()
    pool, plain = await open_pool()
    return pool, plain, lambda db: db.execute(UPDATE)


def open_django():
    import django.conf
    from django.db import connection, transaction

    url = urlsplit(URL)
    database = {"USER": url.username, "HOST": url.hostname, "PORT": url.port, "NAME": url.path[1:]}
    database["ENGINE"] = "django.db.backends.postgresql"
    django.conf.settings.configure(DATABASES={"default": database}, TIME_ZONE="UTC")
    django.setup()
    return connection, transaction.atomic, lambda _: connection.cursor().execute(UPDATE)


def open_sessions():
    from sqlalchemy import create_engine, orm, text
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

    if LIBRARY.startswith("async"):
        driver = LIBRARY.removeprefix("async_session_on_")
        sessions = async_sessionmaker(create_async_engine(URL.replace("postgres:", f"postgresql+{driver}:")))
    else:
        url = URL.replace("postgres:", "postgresql+psycopg2:").replace("mysql:", "mysql+pymysql:")
        sessions = orm.sessionmaker(create_engine(url))
    return sessions, sessions.begin, lambda session: session.execute(text(UPDATE))


async def open_pool():
    import asyncpg
    import psycopg_pool

    @contextmanager
    def plain():
        with pool.connection() as connection, connection.transaction():
            yield connection

    @asynccontextmanager
    async def async_plain():
        borrow = pool.acquire if LIBRARY == "asyncpg" else pool.connection
        async with borrow() as connection, connection.transaction():
            yield connection

    async def skip_reset(_):
        """Stand in for the statement that asyncpg sends after each use of a connection, also without pawl."""

    if LIBRARY == "psycopg":
        pool = psycopg_pool.ConnectionPool(URL, min_size=1, open=True, timeout=600)
        return pool, plain
    if LIBRARY == "asyncpg":
        pool = await asyncpg.create_pool(URL, min_size=1, max_size=1, reset=skip_reset)
    else:
        pool = psycopg_pool.AsyncConnectionPool(URL, min_size=1, open=False, timeout=600)
        await pool.open()
    return pool, async_plain


def repeat(begin, work, count):
    for _ in range(count):
        with begin() as target:
            work(target)


async def repeat_async(begin, work, count):
    for _ in range(count):
        async with begin() as target:
            await work(target)


def main():
    loop = asyncio.new_event_loop()
    db, plain, work = loop.run_until_complete(open_library())
    for line in sys.stdin:
        keys, count = map(int, line.split())
        begin = locked(db, keys) if keys else plain
        if LIBRARY.startswith("async"):
            loop.run_until_complete(repeat_async(begin, work, count))
        else:
            repeat(begin, work, count)
        print("done", flush=True)


def locked(db, keys):
    locks = [client.mutex(f"key/{i}") for i in range(keys)]
    lock = locks[0] if keys == 1 else client.multi(*locks)
    return lambda: lock.transaction(db)


main()

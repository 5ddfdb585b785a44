"""Calls a sample of the manual for a sampleRun of test/clients.

sample_caller.py LIBRARY ORDER CODE..., with the code of the sample and of its copies, each after its order.
Each pool has one connection, so that a dropped connection leaves no broken one in it.
"""

import asyncio
import inspect
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from urllib.parse import urlsplit

import pawlock

LIBRARY = sys.argv[1]
URL, _, PGBOUNCER = os.environ["DATABASE_URL"].partition("#")


class Latest(pawlock.Observer):
    def acquired(self, lease, waited):
        self.lease = lease


latest = Latest()
new_client = partial(pawlock.Client, os.environ["REDIS_URL"], observer=latest)
branches = []
hangs, woken = threading.Event(), threading.Event()


def start(branch, variables):
    """Run a coroutine beside the work, whose local variables are the second argument."""
    branches.append((asyncio.create_task(branch), variables.get("session")))


async def join_branches():
    while branches:
        task, session = branches.pop()
        with suppress(Exception):
            await task
        if session:  # A late statement has opened it again.
            await session.close()


def hang():
    hangs.set()
    woken.wait()


async def hang_async():
    await asyncio.to_thread(hang)


names = {
    "locks": new_client(),
    "suppress": suppress,
    "start": start,
    "hang": hang,
    "hang_async": hang_async,
    "sleep": asyncio.sleep,
}  # the samples' globals
thread = ThreadPoolExecutor(1)  # Django has a connection for each thread.


async def set_up():
    """Return the name of the sample's function, and its arguments after the client or the request."""
    if LIBRARY == "django":
        set_up_django()
        return "increment", (1,)
    if LIBRARY == "engine":
        return "update", (open_engine(), 42)
    if LIBRARY == "request_session":
        from sqlalchemy import orm

        return "spend", (SimpleNamespace(session=orm.scoped_session(orm.sessionmaker(open_engine()))), 1)
    return "deposit", (open_engine() if LIBRARY.endswith("session") else await open_pool(), 1)


def open_engine():
    from sqlalchemy import Column, Integer, create_engine, orm, text
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    class Account(orm.declarative_base()):
        __tablename__ = "account"
        id, balance = Column(Integer, primary_key=True), Column(Integer)

    names.update(Account=Account, AsyncSession=AsyncSession, text=text)
    create, driver, options = create_engine, "psycopg2", {}
    if LIBRARY == "async_session":
        create = partial(create_async_engine, pool_pre_ping=True)  # as the manual advises
        driver, options = ("psycopg", {"prepare_threshold": None}) if PGBOUNCER else ("asyncpg", {})
    url = URL.replace("postgres:", f"postgresql+{driver}:")
    return create(url, pool_size=1, max_overflow=0, pool_timeout=600, connect_args=options)


async def open_pool():
    if LIBRARY == "asyncpg":
        import asyncpg

        cached = 0 if PGBOUNCER else 100
        return await asyncpg.create_pool(URL, min_size=1, max_size=1, statement_cache_size=cached)
    import psycopg_pool

    kind = psycopg_pool.ConnectionPool if LIBRARY == "psycopg" else psycopg_pool.AsyncConnectionPool
    options = {"prepare_threshold": None} if PGBOUNCER else {}
    pool = kind(URL, min_size=1, open=False, timeout=600, kwargs=options)
    if opening := pool.open():
        await opening
    return pool


def set_up_django():
    import django.conf
    from django.db import models

    url = urlsplit(URL)
    database = {"USER": url.username, "HOST": url.hostname, "PORT": url.port, "NAME": url.path[1:]}
    database["ENGINE"] = "django.db.backends.postgresql"
    django.conf.settings.configure(DATABASES={"default": database}, TIME_ZONE="UTC")
    django.setup()

    class Counter(models.Model):
        value = models.IntegerField()

        class Meta:
            app_label, db_table = "shop", "counter"

    names["Counter"] = Counter


async def call_sample(code, name, arguments):
    exec(code, names)  # noqa: S102 - it is the manual's
    arguments = names["locks"], *arguments  # Django's view ignores its first one.
    if inspect.iscoroutinefunction(names[name]):
        try:
            await names[name](*arguments)
        finally:
            await join_branches()
    else:
        await asyncio.wrap_future(thread.submit(names[name], *arguments))


async def respond(call, work):
    try:
        await work
        told = "success>"
    except asyncio.CancelledError:
        told = "cancelled>"
    except pawlock.PawlError as error:
        told = f"lock-error> {error!r}"
    except Exception as error:  # noqa: BLE001 - the test judges it
        told = f"error> {error!r}"
    print(f"<{call} {told}", flush=True)


async def main():
    name, arguments = await set_up()
    samples = dict(zip(sys.argv[2::2], sys.argv[3::2], strict=True))
    while line := await asyncio.to_thread(sys.stdin.readline):
        call, order = line.split()
        if order in samples:
            task = asyncio.create_task(respond(call, call_sample(samples[order], name, arguments)))
        elif order == "renew":
            await respond(call, latest.lease.renew_async())
        elif order == "await-hang":
            await respond(call, asyncio.to_thread(hangs.wait))
        elif order == "wake":
            woken.set()
            await respond(call, asyncio.sleep(0))
        elif order == "close":
            old, names["locks"] = names["locks"], new_client()
            threading.Thread(target=old.close).start()
            await respond(call, asyncio.to_thread(latest.lease.lost.wait))
        else:
            task.cancel()
            await respond(call, asyncio.sleep(0))


asyncio.run(main())

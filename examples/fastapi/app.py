"""A FastAPI service with a locked and fenced endpoint, and a scheduled job. See examples/README.md."""

import asyncio
import logging
import os
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime, timezone
from typing import Annotated

import pawlock
import prometheus_client
from apscheduler.schedulers.asyncio import AsyncIOScheduler  # type: ignore[import-untyped]
from fastapi import FastAPI, Path, Request, Response
from fastapi.responses import JSONResponse
from pawlock.prometheus import PrometheusObserver
from prometheus_client.multiprocess import MultiProcessCollector
from sqlalchemy import func, make_url, select, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

REDIS_URL = os.environ.get("REDIS_URL", "redis://localhost:6379")
# Keep the wait well below the callers' deadline, or an overloaded key serves few of them in time.
WAIT_SECONDS = float(os.environ.get("WAIT_SECONDS", "20"))
TTL_SECONDS = float(os.environ.get("TTL_SECONDS", "30"))
REPORT_SECONDS = int(os.environ.get("REPORT_SECONDS", "10"))
REPORT_MAX_HOLD_SECONDS = 60  # Otherwise one hung report would block all later ones.

# One client per process. It is never closed, because your tests may run lifespan repeatedly.
# max_hold limits hung work, and PostgreSQL ends the transaction of a worker that is frozen for that long.
locks = pawlock.Client(
    REDIS_URL, wait=WAIT_SECONDS, ttl=TTL_SECONDS, max_hold=TTL_SECONDS, observer=PrometheusObserver()
)
# READ COMMITTED suffices here, because one key covers all rows that a transaction reads and writes.
engine = create_async_engine(
    make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+asyncpg"),
    isolation_level="READ COMMITTED",
    pool_pre_ping=True,  # A transaction timeout can leave a closed connection in the pool.
)
sessions = async_sessionmaker(engine, expire_on_commit=False)
reporting = asyncio.Lock()  # lets the shutdown wait for a report in progress


class Base(DeclarativeBase):
    pass


class Counter(Base):
    __tablename__ = "counter"
    id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)
    value: Mapped[int]


class Report(Base):
    __tablename__ = "report"
    id: Mapped[int] = mapped_column(primary_key=True)
    counters: Mapped[int]


async def write_report() -> None:
    # Every worker calls this. Each run names its tick, so one that starts late does not block the next.
    # APScheduler does not pass the tick to a job, so round the clock down.
    tick = datetime.fromtimestamp(time.time() // REPORT_SECONDS * REPORT_SECONDS, timezone.utc)
    once = locks.once("report", every=REPORT_SECONDS, due=tick, max_hold=REPORT_MAX_HOLD_SECONDS)
    async with reporting:
        try:
            lease = await once.acquire_async()
        except pawlock.LockHeldError:  # another worker was first
            return
        async with lease, sessions.begin() as session:
            session.add(Report(counters=await session.scalar(select(func.count(Counter.id)))))


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    # Use migrations in a real service. The lock keeps workers from creating the tables concurrently.
    async with locks.mutex("schema", wait=300, max_hold=300), engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
        await connection.execute(text(pawlock.fence_table("postgres")))
    scheduler = AsyncIOScheduler()
    scheduler.add_job(write_report, "cron", second=f"*/{REPORT_SECONDS}", misfire_grace_time=None)
    scheduler.start()
    yield
    # uvicorn has waited for the requests in flight, so they have released their locks.
    scheduler.pause()
    async with reporting:
        scheduler.shutdown()  # would cancel a report in progress
    await engine.dispose()


app = FastAPI(lifespan=lifespan)
CounterId = Annotated[int, Path(ge=0, lt=2**31)]


@app.post("/counters/{id}/increment")
async def increment(id: CounterId) -> dict[str, int]:
    async with locks.mutex(f"counter/{id}").transaction(sessions) as session:
        counter = await session.get(Counter, id) or Counter(id=id, value=0)
        counter.value += 1
        session.add(counter)
    return {"value": counter.value}


@app.exception_handler(pawlock.PawlError)
async def lock_failed(request: Request, error: pawlock.PawlError) -> Response:
    status = 409 if isinstance(error, pawlock.LockHeldError) else 503
    if isinstance(error, pawlock.DeadlockError):  # a bug in this service, which no retry mends
        status = 500
    if status != 409:
        logging.getLogger(__name__).error("%s", error)
    return JSONResponse({"error": type(error).__name__}, status)


@app.get("/metrics")
async def metrics() -> Response:
    registry = prometheus_client.REGISTRY
    if "PROMETHEUS_MULTIPROC_DIR" in os.environ:  # set it with --workers, or a scrape shows only one worker
        registry = prometheus_client.CollectorRegistry()
        MultiProcessCollector(registry)  # type: ignore[no-untyped-call]
    body = prometheus_client.generate_latest(registry)
    return Response(body, media_type=prometheus_client.CONTENT_TYPE_LATEST)

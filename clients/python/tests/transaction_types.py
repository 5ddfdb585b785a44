"""What a type checker knows in the block of Lock.transaction. .ci/clients checks this file."""

from sqlalchemy import Connection, Engine
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession, async_sessionmaker
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from typing_extensions import assert_type

from pawlock import Lock, Multi


async def blocks(lock: Lock | Multi, engine: Engine, async_engine: AsyncEngine) -> None:
    with lock.transaction(engine) as connection:
        assert_type(connection, Connection)
    with lock.transaction(sessionmaker(engine)) as session:
        assert_type(session, Session)
    with lock.transaction(Session(engine)) as own_session:
        assert_type(own_session, Session)
    with lock.transaction(scoped_session(sessionmaker(engine))) as current_session:
        assert_type(current_session, Session)
    async with lock.transaction(async_engine) as async_connection:
        assert_type(async_connection, AsyncConnection)
    async with lock.transaction(async_sessionmaker(async_engine)) as async_session:
        assert_type(async_session, AsyncSession)

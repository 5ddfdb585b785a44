"""How Lock.transaction begins and commits, with a module for each library.

It accepts only objects that give it a new transaction. A cursor or a driver's connection may be in its
caller's transaction, which would commit after the release, or never.
"""

from typing import Any

from ..library import AsyncDatabase, Database
from . import asyncpg, django, psycopg, sqlalchemy


def database_of(db: Any, what: str) -> Database | AsyncDatabase:
    """Raise TypeError if pawl can't fence db. It needs no connection. what is a prefix for error messages."""
    for library in (sqlalchemy, psycopg, django, asyncpg):
        if database := library.recognize(db, what):
            return database  # type: ignore[no-any-return]
    raise TypeError(
        f"transaction got a {type(db).__name__}. Pass a SQLAlchemy sessionmaker, engine or "
        "synchronous session, django.db.connection, or a psycopg 3 or asyncpg pool. Then read and "
        "write only through the object that the block gets, and load every row inside the block"
    )

"""Guards transactions for test/clients. fence_test.go there describes the orders."""

import asyncio
import importlib
import json
import sys

import pawlock

server, driver, dialect, source = sys.argv[1:]
client, module = pawlock.Client(server), importlib.import_module(driver)


def connect(autocommit):
    if driver == "sqlite3":
        return module.connect(source, isolation_level=None if autocommit else "")
    if driver == "pymysql":
        port, name = source.rpartition(":")[2].split("/")
        options = {"autocommit": autocommit, "cursorclass": module.cursors.DictCursor, "charset": "latin1"}
        return module.connect(host="127.0.0.1", port=int(port), user="root", database=name, **options)
    db = module.connect(source)
    db.autocommit = autocommit
    return db


async def fence(lease, resource, autocommit, snapshot):
    if driver == "psycopg":
        async with await module.AsyncConnection.connect(source, autocommit=autocommit) as db:
            await db.execute(pawlock.fence_table(dialect))
            try:
                return await lease.fence_async(db.cursor(), dialect, resource)
            finally:
                await db.commit()
    db = connect(autocommit)
    try:
        db.cursor().execute(pawlock.fence_table(dialect))
        if snapshot:
            db.cursor().execute("SELECT * FROM pawl_fence")
            print("has read", flush=True)
            next(sys.stdin)
        lease.fence(db.cursor(), dialect, resource)
    finally:
        db.commit()
        db.close()


for number, order in enumerate(map(json.loads, sys.stdin)):
    try:
        lease = client.resume(order["handle"])
        try:
            asyncio.run(fence(lease, order["resource"], order["autocommit"], order.get("snapshot")))
        finally:
            lease.detach()  # The next order may have the same handle.
        print(f"<{number}> accepted", flush=True)
    except pawlock.PawlError as error:
        print(f"<{number}> {error!a}", flush=True)

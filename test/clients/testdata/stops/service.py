"""The Python service of stops_linux_test.go. Arguments: threads or asyncio, the store's URL, how it stops."""

import asyncio
import os
import signal
import sys
import threading
import time
from contextlib import suppress
from functools import partial

import pawlock

TTL, PERIOD = 7200, 3600

flavour, url, how = sys.argv[1:]
client = pawlock.Client(url)
election = client.election("election", ttl=TTL)
locks: dict[str, pawlock.Lock | pawlock.Multi] = {
    "mutex": client.mutex("mutex", ttl=TTL),
    "multi": client.multi(client.mutex("multi/a", ttl=TTL), client.mutex("multi/b", ttl=TTL)),
    "once": client.once("once", PERIOD, ttl=TTL, wait=None),
    "job": client.multi(client.once("job/a", PERIOD, ttl=TTL, wait=None), client.mutex("job/b", ttl=TTL)),
}


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())  # print could mix the lines of two threads


def serve_with_threads() -> None:
    finish = threading.Event()
    working: set[threading.Thread] = set()

    def work(name: str, lease: pawlock.Lease | pawlock.MultiLease) -> None:
        working.add(threading.current_thread())
        say(f"working {name}")
        while not finish.wait(0.05):  # A signal that another thread receives would not end a longer wait.
            lease.check()
        say(f"finished {name}")

    def hold(name: str) -> None:
        with suppress(pawlock.PawlError), locks[name] as lease:
            work(name, lease)

    def lead() -> None:
        with suppress(pawlock.PawlError):
            election.run(partial(work, "election"))

    def read_input() -> None:
        os.read(0, 1)
        finish.set()

    def terminate(*_: object) -> None:
        say("stopping")
        if how == "close only":
            client.close()
        sys.exit(143)  # leaves the blocks of the main thread

    signal.signal(signal.SIGTERM, terminate)
    threading.Thread(target=read_input, daemon=True).start()
    threading.Thread(target=lead, daemon=True).start()
    for name in ("mutex", "multi", "once"):
        threading.Thread(target=hold, args=(name,), daemon=True).start()

    with client:
        try:
            hold("job")  # in the main thread, which the signal's handler interrupts
            while True:
                time.sleep(0.05)
        finally:
            if how == "work first":
                finish.set()
                for thread in working - {threading.main_thread()}:  # Only close ends the others' waits.
                    thread.join()


async def serve_with_tasks() -> None:
    finish, terminated = asyncio.Event(), asyncio.Event()

    async def work(name: str, _lease: object = None) -> None:
        say(f"working {name}")
        await finish.wait()
        say(f"finished {name}")

    async def hold(name: str) -> None:
        async with locks[name]:
            await work(name)

    def read_input() -> None:
        os.read(0, 1)
        finish.set()

    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, terminated.set)
    loop.add_reader(0, read_input)
    tasks = [asyncio.create_task(hold(name)) for name in locks]
    tasks.append(asyncio.create_task(election.run_async(partial(work, "election"))))
    ended = asyncio.gather(*tasks, return_exceptions=True)

    await terminated.wait()
    say("stopping")
    if how == "work first":
        for task in tasks:
            task.cancel()
        await ended
    await client.aclose()


if flavour == "threads":
    serve_with_threads()
else:
    asyncio.run(serve_with_tasks())
sys.exit(143)

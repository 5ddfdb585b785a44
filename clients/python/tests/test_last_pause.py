"""A short pause of Redis does not count against a wait limit. Node's tests read the same cases."""

import json
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pawlock
from pawlock._rules.last_pause import LastPause

TABLE = json.loads((Path(__file__).parents[2] / "testdata" / "last-pause.json").read_text())
WAIT, PAUSE = 0.3, 0.4


class SharedCases(unittest.TestCase):
    def test_each_pause_gives_back_what_the_table_says(self):
        for case in TABLE["cases"]:
            with self.subTest(case["name"]):
                last = LastPause()
                for began, until in case["pauses"]:
                    last.note(began / 1000, until / 1000)
                owed = last.owed(case["sinceMs"] / 1000, case["nowMs"] / 1000)
                self.assertEqual(owed, case["owedMs"] / 1000)


class WaitLimits(unittest.TestCase):
    def pausing_client(self, reason):
        """Return a client of a server that pauses at its first request, and whose keys are all held."""
        first, over = threading.Lock(), threading.Event()
        waits = self.waits = []  # those of the later requests

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                answer = {"code": "held", "error": "held", "holders": []}
                if first.acquire(blocking=False):
                    time.sleep(PAUSE)
                    over.set()
                    ms = round(PAUSE * 1000)
                    answer |= {"pause": {"began_ago_ms": ms, "lasts_ms": ms}, "pause_reason": reason}
                else:
                    over.wait()
                    waits.append(request.get("wait_ms", 0))
                    time.sleep(waits[-1] / 1000)

                body = json.dumps(answer, separators=(",", ":")).encode()
                self.send_response(423)
                self.send_header("Content-Length", str(len(body)))
                self.send_header("Connection", "close")
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        client = pawlock.Client(f"http://127.0.0.1:{server.server_port}", wait=WAIT)
        self.addCleanup(client.close)
        return client

    def assert_gets_the_pause_back(self, lock):
        began = time.monotonic()
        self.assertRaises(pawlock.LockHeldError, lock.acquire)
        self.assertGreaterEqual(time.monotonic() - began, WAIT + PAUSE - 0.02)

    def test_a_mutex_gets_the_length_of_a_short_pause_back(self):
        self.assert_gets_the_pause_back(self.pausing_client("new").mutex("a"))

    def test_a_multi_gets_it_back_too(self):
        client = self.pausing_client("new")
        self.assert_gets_the_pause_back(client.multi(client.mutex("a"), client.mutex("b")))

    def test_an_explicit_quarantine_gives_nothing_back(self):
        self.assertRaises(pawlock.LockHeldError, self.pausing_client("explicit").mutex("a").acquire)
        self.assertFalse(any(self.waits), self.waits)

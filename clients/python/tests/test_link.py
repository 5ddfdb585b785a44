"""The link's side of the protocol, against a socket that plays the server."""

import asyncio
import socket
import sys
import unittest
from queue import SimpleQueue
from unittest import mock

from stage import HUNG, eventually

from pawlock._transport.link import UPGRADE, Exchange, Link

UPGRADED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\r\n"


@unittest.skipIf(sys.platform == "win32", "Windows has no link")
class Protocol(unittest.TestCase):
    def setUp(self):
        self.now = 0
        clock = mock.patch("pawlock._runtime.clock.now", lambda: self.now)
        clock.start()
        self.addCleanup(clock.stop)
        ours, self.server = socket.socketpair()
        ours.setblocking(False)
        self.server.settimeout(HUNG)
        self.link, self.lines = Link(ours), self.server.makefile("rb")
        self.addCleanup(self.hang_up)
        self.assertEqual(self.lines.read(len(UPGRADE)), UPGRADE.encode())

    def hang_up(self):
        self.lines.close()
        self.server.close()

    def send(self, body=None):
        exchange, responses = Exchange("op", "", body or {}, 5), SimpleQueue()
        self.link.send(exchange, responses.put)
        return exchange, lambda: responses.get(timeout=HUNG)

    def upgrade(self):
        self.server.sendall(UPGRADED)
        _, response = self.send()
        self.assertEqual(self.lines.readline(), b"1 /v1/op - {}\n")
        self.server.sendall(b"1 200 {}\n")
        self.assertEqual(response(), (200, b"{}"))

    def test_responses_come_in_any_order_and_in_pieces(self):
        self.upgrade()
        (_, first), (_, second) = self.send(), self.send()
        self.lines.readline(), self.lines.readline()
        self.server.sendall(b'3 423 {"a": 1}\n2 2')
        self.assertEqual(second(), (423, b'{"a": 1}'))
        self.server.sendall(b"00 {}\n")
        self.assertEqual(first(), (200, b"{}"))

    def test_a_request_does_not_wait_for_the_upgrade_and_is_returned_after_a_refusal(self):
        _, response = self.send()
        self.assertEqual(self.lines.readline(), b"1 /v1/op - {}\n")
        self.server.sendall(b"HTTP/1.1 503 Service Unavailable\r\n\r\n")
        self.assertIsNone(response())
        self.assertEqual(self.lines.read(), b"")
        self.assertFalse(self.link.is_usable())

    def test_a_request_that_is_cancelled_in_the_queue_is_left_out(self):
        with self.link._writing:
            exchange, response = self.send()
            self.link.cancel(exchange)
        self.assertIsNone(response())
        self.send()
        self.assertEqual(self.lines.readline(), b"2 /v1/op - {}\n")

    def test_a_written_request_is_cancelled_in_the_server(self):
        self.upgrade()
        exchange, response = self.send()
        self.lines.readline()
        self.link.cancel(exchange)
        self.assertIsInstance(response(), OSError)
        self.assertEqual(self.lines.readline(), b"2\n")

    def test_a_timeout_counts_from_the_write(self):
        with self.link._writing:
            exchange, response = self.send()
            self.now = 4
        self.server.sendall(UPGRADED)
        self.lines.readline()
        self.assertEqual(exchange.deadline, 9)
        self.now = 9
        self.assertIsInstance(response(), TimeoutError)
        self.assertEqual(self.lines.readline(), b"1\n")

    def test_a_request_times_out_without_an_upgrade(self):
        _, response = self.send()
        self.now = 5
        self.assertIsInstance(response(), TimeoutError)

    def test_a_long_request_is_written_whole_and_in_order(self):
        self.upgrade()
        self.send({"key": "x" * 1_000_000})
        self.send()
        self.assertEqual(self.lines.readline(), b'2 /v1/op - {"key": "%b"}\n' % (b"x" * 1_000_000))
        self.assertEqual(self.lines.readline(), b"3 /v1/op - {}\n")

    def test_a_stopping_server_names_the_last_request_that_it_has_started(self):
        self.upgrade()
        (_, started), (_, ignored) = self.send(), self.send()
        self.lines.readline(), self.lines.readline()
        self.server.sendall(b'0 503 {"last": 2}\n')
        self.assertIsNone(ignored())
        self.assertIsNone(self.send()[1]())
        self.server.sendall(b"2 200 {}\n")
        self.assertEqual(started(), (200, b"{}"))

    def test_the_outcome_of_a_written_request_is_unknown_after_a_hang_up(self):
        self.upgrade()
        _, response = self.send()
        self.lines.readline()
        self.hang_up()
        self.assertIsInstance(response(), OSError)

    def test_a_request_to_a_dead_server_is_not_sent_even_if_the_reader_learns_it_first(self):
        self.upgrade()
        eventually(lambda: not self.link._reading.locked())
        real = self.link._socket

        def send(*args):
            self.hang_up()
            eventually(lambda: self.link._broken)
            return real.send(*args)

        self.link._socket = mock.Mock(wraps=real, send=send)
        with mock.patch("pawlock._transport.link.WAIT_FOR_WRITER", HUNG):
            self.assertIsNone(self.send()[1]())

    def test_a_malformed_response_ends_the_link(self):
        self.upgrade()
        _, response = self.send()
        self.lines.readline()
        self.server.sendall(b"nonsense\n")
        self.assertIsInstance(response(), OSError)
        self.assertFalse(self.link.is_usable())

    def test_requests_of_one_iteration_share_a_write(self):
        async def send_three():
            with mock.patch.object(Link, "_write", autospec=True, side_effect=Link._write) as write:
                for _ in range(3):
                    self.send()
                await asyncio.sleep(0)
            return write.call_count

        self.upgrade()
        eventually(lambda: not self.link._reading.locked())
        with mock.patch("pawlock._runtime.workers.start"):  # The reader would write too.
            self.assertEqual(asyncio.run(send_three()), 2)
        self.assertEqual([self.lines.readline()[:2] for _ in range(3)], [b"2 ", b"3 ", b"4 "])

    def test_a_fork_neither_cancels_nor_writes(self):
        self.upgrade()
        exchange, response = self.send()
        self.lines.readline()
        with mock.patch.object(self.link, "_pid", 0):
            self.assertFalse(self.link.is_usable())
            self.link.cancel(exchange)
            unwritten, _ = self.send()
            self.assertEqual(unwritten.id, 0)
        self.server.sendall(b"2 200 {}\n")
        self.assertEqual(response(), (200, b"{}"))

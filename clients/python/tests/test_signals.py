"""A signal handler's exception reaches the caller, even if its class is that of a failed request."""

import contextlib
import signal
import socket
import sqlite3
import sys
from unittest import mock

from stage import GRANT, Stage

from pawlock import Client, MemoryClient, Observer, fence_table
from pawlock._transport.connection import Connection, dial_host
from pawlock._transport.link import Exchange, Link

LIMIT = "the job took too long"


def on_time_limit(*_):
    raise TimeoutError(LIMIT)


def ring(*_, **__):
    """Run the handler here. Windows has no SIGALRM, so the tests use another signal."""
    signal.raise_signal(signal.SIGTERM)


class TimeLimit(Stage):
    def setUp(self):
        super().setUp()
        self.patch("pawlock._acquire.claim.Claim._withdraw_later")
        self.addCleanup(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, on_time_limit))

    def assert_arrives(self, call, *args):
        with self.assertRaises(TimeoutError) as caught:
            call(*args)
        self.assertEqual(str(caught.exception), LIMIT)

    def before_next_request(self, step):
        exchange = Connection.exchange

        def once(*args):
            Connection.exchange = exchange
            step()
            return exchange(*args)

        self.patch("pawlock._transport.connection.Connection.exchange", once)

    def test_it_ends_a_wait_which_is_withdrawn(self):
        self.before_next_request(ring)
        self.assert_arrives(self.client.mutex("k").acquire)
        self.assertEqual((len(self.sent["acquire"]), len(self.sent["withdraw"])), (0, 1))

    def test_it_ends_a_release_which_is_still_sent(self):
        lease = self.client.mutex("k").acquire()
        self.before_next_request(ring)
        self.assert_arrives(lease.release)
        self.assertEqual(len(self.sent["release"]), 1)

    def test_a_real_timeout_is_still_retried(self):
        self.before_next_request(mock.Mock(side_effect=TimeoutError))
        with self.client.mutex("k") as lease:
            self.assertEqual(lease.token, GRANT["token"])

    def test_it_passes_through_the_observer_and_the_lock_is_released(self):
        observer = mock.Mock(spec=Observer)
        observer.acquired.side_effect = ring
        with Client(self.url, observer=observer) as client:
            self.assert_arrives(client.mutex("k").acquire)
            self.assertEqual(self.sent["release"], [{"handle": "h", "retry": True}])

    def test_an_observer_that_calls_a_handler_itself_interrupts_nobody(self):
        observer = mock.Mock(spec=Observer)
        observer.acquired.side_effect = on_time_limit
        with Client(self.url, observer=observer) as client, mock.patch("logging.Logger.handle"):
            client.mutex("k").acquire().release()
        observer.acquired.assert_called_once()

    def test_the_next_address_is_not_dialled(self):
        sockets = mock.Mock()
        sockets.getaddrinfo.return_value = [(socket.AF_INET, 0, 0, "", name) for name in ("slow", "next")]
        sockets.socket().connect.side_effect = lambda address: address == "slow" and ring()
        self.assert_arrives(dial_host, sockets, "host", 1, 1)

    def test_it_passes_through_the_upkeep_of_a_connection(self):
        for call, step in {"recv": "is_open", "shutdown": "interrupt", "fileno": "close"}.items():
            if step == "close" and sys.platform == "win32":  # It needs no file number there.
                continue
            with self.subTest(step):
                connected = mock.Mock(**{"fileno.return_value": -1})
                connection = Connection(connected)
                getattr(connected, call).side_effect = ring
                self.assert_arrives(getattr(connection, step))

    def test_it_ends_the_start_of_a_private_server(self):
        system = "windows" if sys.platform == "win32" else "unix"
        self.patch(f"pawlock._transport.{system}.read_start", ring)
        self.assert_arrives(MemoryClient)

    def test_it_passes_through_a_fence(self):
        class Cursor(sqlite3.Cursor):
            fetchall = ring

        with contextlib.closing(sqlite3.connect(":memory:")) as db, self.client.mutex("k") as lease:
            db.execute(fence_table("sqlite"))
            with mock.patch("pawlock._sql.cursors.returns_row", lambda sql: not sql.startswith("SELECT")):
                self.assert_arrives(lease.fence, db.cursor(Cursor), "sqlite")

    def test_it_passes_through_a_write_on_the_link_whose_outcome_is_then_unknown(self):
        connected, responses = mock.Mock(**{"fileno.return_value": -1}), []
        link = Link(connected)
        connected.send.side_effect = ring
        with mock.patch.object(Link, "_start_reader"):
            self.assert_arrives(link.send, Exchange("release", "", {}, 5), responses.append)
        self.assertEqual([type(response) for response in responses], [OSError])

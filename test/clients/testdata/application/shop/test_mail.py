"""The guide's e-mail function, with a mail server on loopback."""

import socketserver
import threading
from unittest import mock

import pawlock
from django.db import connection, migrations
from django.test import TransactionTestCase, override_settings

from .mail import send_due
from .models import Mail


class Session(socketserver.StreamRequestHandler):
    def handle(self):
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            if line.upper().startswith(b"DATA"):
                self.wfile.write(b"354 continue\r\n")
                self.server.received.append(b"".join(iter(self.rfile.readline, b".\r\n")))
                if self.server.hangs_up:
                    return
            self.wfile.write(b"250 ok\r\n")


class SendDue(TransactionTestCase):
    def setUp(self):
        self.server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Session, bind_and_activate=False)
        self.server.received, self.server.hangs_up = [], False
        self.server.server_bind()  # It refuses connections until it listens.
        self.addCleanup(self.server.server_close)

        host, port = self.server.server_address
        smtp = "django.core.mail.backends.smtp.EmailBackend"
        settings = override_settings(EMAIL_BACKEND=smtp, EMAIL_HOST=host, EMAIL_PORT=port)
        settings.enable()
        self.addCleanup(settings.disable)

        Mail.objects.bulk_create([Mail(subject="first"), Mail(subject="second")])

    def listen(self):
        self.server.server_activate()
        threading.Thread(target=self.server.serve_forever, args=[0.02]).start()
        self.addCleanup(self.server.shutdown)

    def assert_state(self, states, received):
        got = [mail.state for mail in Mail.objects.order_by("pk")]
        self.assertEqual((got, len(self.server.received)), (states, received))

    def test_a_refused_connection_is_retried(self):
        self.assertRaises(ConnectionRefusedError, send_due)
        self.assert_state(["due", "due"], received=0)
        self.listen()
        send_due()
        send_due()
        self.assert_state(["sent", "sent"], received=2)

    def test_an_unknown_outcome_is_not_repeated(self):
        self.listen()
        self.server.hangs_up = True
        self.assertRaises(OSError, send_due)
        self.server.hangs_up = False
        send_due()
        self.assert_state(["sending", "sent"], received=2)

    def test_two_workers_send_each_mail_once(self):
        self.listen()
        from . import mail

        def overlap(*args, message=mail.EmailMessage, **kwargs):
            with mock.patch("shop.mail.EmailMessage", message):
                send_due()
            return message(*args, **kwargs)

        with mock.patch("shop.mail.EmailMessage", overlap):
            send_due()
        self.assert_state(["sent", "sent"], received=2)


class Tables(TransactionTestCase):
    def test_run_sql_takes_the_lock_tables(self):
        with connection.schema_editor() as editor:
            operation = migrations.RunSQL(pawlock.lock_tables(connection.vendor))
            operation.database_forwards("shop", editor, None, None)
        self.assertLessEqual({"pawl_fence", "pawl_lock"}, set(connection.introspection.table_names()))

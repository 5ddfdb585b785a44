"""Mistakes and quirks of ordinary hosts. The program pawl must be in PATH."""

import copy
import os
import pickle
import socket
import tempfile
import unittest
from unittest import mock

from pawlock import Client, MemoryClient, PawlError
from pawlock._transport.connection import dial_host
from pawlock._transport.program import main


class Hosts(unittest.TestCase):
    def test_a_program_without_its_execute_permission_raises_advice(self):
        with (
            tempfile.NamedTemporaryFile() as file,
            mock.patch("pawlock._transport.program.BUNDLED", file.name),
        ):
            folder, name = os.path.split(file.name)
            with mock.patch.dict(os.environ, PATH=folder):
                for program in ("pawl", name, file.name):
                    self.assertRaisesRegex(PawlError, "chmod", Client, "mem://", program=program)
            with mock.patch("signal.signal"):
                self.assertRaisesRegex(SystemExit, "chmod", main)

    def test_pickling_raises_advice_and_copying_works(self):
        with MemoryClient() as client:
            lock = client.mutex("k")
            for value in (client, lock, client.multi(lock), client.election("k")):
                self.assertRaisesRegex(TypeError, "pass the URL", pickle.dumps, value)
                copy.copy(value)
            for value in (lock, client.multi(lock)):
                with value as lease:
                    self.assertRaisesRegex(TypeError, "detach", pickle.dumps, lease)

    def test_pickling_has_advice_for_libraries_that_also_pickle_globals(self):
        with MemoryClient() as client:
            self.assertRaisesRegex(TypeError, "joblib or Dask, create it inside", pickle.dumps, client)

    def test_only_a_job_of_an_rq_worker_with_pid_1_warns_of_zombies(self):
        job = {"RQ_JOB_ID": "42"}
        for environment, parent, want in [(job, 1, True), (job, 7, False), ({}, 1, False)]:
            with (
                mock.patch.dict(os.environ, environment),
                mock.patch("os.getppid", return_value=parent),
                mock.patch("logging.Logger.warning") as warning,
                MemoryClient(),
            ):
                self.assertEqual("zombie" in str(warning.call_args_list), want)

    def test_only_localhost_is_dialled_with_ipv4_first(self):
        v4, v6 = socket.AF_INET, socket.AF_INET6
        for host, want in [("localhost", [v4, v6]), ("locks", [v6, v4])]:
            sockets = mock.Mock()
            sockets.getaddrinfo.return_value = [(family, 0, 0, "", None) for family in (v6, v4)]
            sockets.socket.side_effect = ConnectionRefusedError
            self.assertRaises(ConnectionRefusedError, dial_host, sockets, host, 7295, 1)
            self.assertEqual([call.args[0] for call in sockets.socket.call_args_list], want)

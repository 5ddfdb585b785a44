"""The errors of Lease.fence. The program pawl must be in PATH."""

import sqlite3
import sys
import unittest

from pawlock import LockLostError, MemoryClient, StaleTokenError, fence_table


class Fence(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.client, self.db = MemoryClient(), sqlite3.connect(":memory:")
        self.addCleanup(self.client.close)
        self.addCleanup(self.db.close)
        self.db.execute(fence_table("sqlite"))
        self.lock = self.client.mutex("k", wait=0)

    def write(self, lease):
        with self.db:
            lease.fence(self.db.cursor(), "sqlite")

    def write_after_a_loss(self, lease, overtaken):
        self.client.lose("k")
        if overtaken:
            with self.lock.acquire() as later:
                self.write(later)
        self.write(lease)

    async def test_a_block_tells_a_rejected_write_from_a_committed_one(self):
        for overtaken, want in [(True, StaleTokenError), (False, LockLostError)]:
            with self.assertRaises(LockLostError) as caught, self.lock as lease:
                self.write_after_a_loss(lease, overtaken)
            self.assertIs(type(caught.exception), want)
            self.assertEqual(caught.exception.key, lease.key)
            with self.assertRaises(LockLostError) as caught:
                async with self.lock as lease:
                    self.write_after_a_loss(lease, overtaken)
            self.assertIs(type(caught.exception), want)

    def test_a_missing_table_gets_a_hint(self):
        self.db.execute("DROP TABLE pawl_fence")

        def fail():
            with self.assertRaises(sqlite3.OperationalError) as caught, self.lock as lease:
                self.write(lease)
            self.assertEqual(caught.exception.args, ("no such table: pawl_fence",))
            return caught.exception

        if sys.version_info >= (3, 11):
            (hint,) = fail().__notes__
        else:
            with self.assertLogs("pawlock") as logs:
                fail()
            (hint,) = logs.output
        self.assertIn('fence_table("sqlite")', hint)

"""The guide's signal handler, with and without its caller's lock."""

import pawlock
from django.db import connection, transaction
from django.test import TransactionTestCase

from . import signals  # noqa: F401 - it connects the handler
from .locks import locks
from .models import Click, Counter


class CountClick(TransactionTestCase):
    def setUp(self):
        self.counter = Counter.objects.create(pk=1)

    def value(self):
        return Counter.objects.get().value

    def test_it_locks_after_the_commit(self):
        with transaction.atomic():
            Click.objects.create(counter=self.counter)
            self.assertEqual(self.value(), 0)
        self.assertEqual(self.value(), 1)

    def test_it_joins_a_caller_that_has_the_lock(self):
        with locks.mutex("counter/1").transaction(connection):
            Click.objects.create(counter=self.counter)
            self.assertEqual(self.value(), 1)
        self.assertEqual(self.value(), 1)

    def test_it_does_not_pass_another_holder(self):
        with locks.occupy("counter/1"), self.assertRaises(pawlock.LockHeldError):
            Click.objects.create(counter=self.counter)
        self.assertEqual(self.value(), 0)

"""Durable steps inside Django's transactions, in eager mode."""

import contextlib
import unittest
from unittest import mock

from django.db import connection, connections, transaction

import bessemer
import bessemer.django.setup
import bessemer.testing
from bessemer import step


def insert(database="default"):
    connections[database].cursor().execute("INSERT INTO orders VALUES (1)")
    return ("order", 1)


def count(database="default"):
    return connections[database].cursor().execute("SELECT count(*) FROM orders").fetchone()[0]


def fail_once():
    if not bessemer.current().retry:
        raise ConnectionError


def run(function):
    with bessemer.testing.eager(propagate=True):
        return bessemer.task(name="ordering", retries=1)(function).invoke()


class Committing(unittest.TestCase):
    def setUp(self):
        for one in connections.all():
            one.cursor().execute("CREATE TABLE orders (id integer)")
            self.addCleanup(one.cursor().execute, "DROP TABLE orders")

    def test_a_step_that_was_rolled_back_runs_again(self):
        def job():
            with transaction.atomic():
                self.assertEqual(step("insert", insert), ["order", 1])
                fail_once()
            return count()

        with self.assertNoLogs("bessemer"):
            self.assertEqual(run(job), 1)

    def test_a_step_that_was_committed_does_not(self):
        def job():
            with transaction.atomic():
                step("insert", insert)
            fail_once()
            return count()

        self.assertEqual(run(job), 1)
        self.assertEqual(connection.run_on_commit, [])

    def test_a_savepoint_may_be_tried_again_in_the_same_attempt(self):
        def job():
            with transaction.atomic():
                with contextlib.suppress(KeyError), transaction.atomic():
                    step("insert", insert)
                    raise KeyError
                step("insert", insert)
                self.assertRaisesRegex(bessemer.StepError, "used twice", step, "insert", insert)
            return count()

        self.assertEqual(run(job), 1)

    def test_a_wait_is_refused_until_the_step_is_committed(self):
        def job():
            with transaction.atomic():
                step("insert", insert)
                with self.assertRaisesRegex(bessemer.StepError, "'early' .* 'insert'"):
                    bessemer.sleep("early", 1)
            bessemer.sleep("late", 0)

        run(job)

    def test_only_the_written_databases_decide(self):
        def job():
            with transaction.atomic("other"):
                with transaction.atomic():
                    step("default", insert)
                    step("both", lambda: [insert(), insert("other")])
                fail_once()
            return [count(), count("other")]

        self.assertEqual(run(job), [3, 1])

    def test_a_callback_of_the_commit_counts_as_a_write(self):
        register = mock.Mock(side_effect=lambda: transaction.on_commit(list))

        def job():
            with transaction.atomic():
                step("register", register)
                fail_once()

        run(job)
        self.assertEqual(register.call_count, 2)

    def test_a_step_without_writes_is_saved_at_once(self):
        charge = mock.Mock(side_effect=count)

        def job():
            with transaction.atomic():
                step("charge", charge)
                fail_once()

        run(job)
        self.assertEqual(charge.call_count, 1)

    def test_a_transaction_inside_a_step(self):
        def job():
            step("insert", transaction.atomic(insert))
            step("count", count)
            fail_once()
            return count()

        with self.assertNoLogs("bessemer"):
            self.assertEqual(run(job), 1)


class InsideTheTestsTransaction(Committing):
    def setUp(self):
        super().setUp()
        for alias in connections:
            self.enterContext(transaction.atomic(alias))
            self.addCleanup(transaction.set_rollback, True, alias)


class WithoutAutocommit(unittest.TestCase):
    setUp = Committing.setUp

    def test_the_step_is_saved_at_the_commit(self):
        def job():
            transaction.set_autocommit(False)
            try:
                step("kept", insert)
                transaction.commit()
                step("rolled back", insert)
                fail_once()
                transaction.commit()
            finally:
                transaction.rollback()
                transaction.set_autocommit(True)
            return count()

        self.assertEqual(run(job), 2)

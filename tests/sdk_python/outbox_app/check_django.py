"""Uses the outbox as a Django project does. No worker runs, so the tasks stay as submitted."""

import contextlib
import io
import json
import os
import unittest

import django
import django.test
from asgiref.sync import async_to_sync
from django.core.exceptions import ImproperlyConfigured
from django.core.management import CommandError, call_command
from django.db import DatabaseError, connection, transaction

import bessemer
import bessemer.django.setup
import bessemer.testing
from bessemer.django import outbox
from orders import tasks
from orders.models import Order
from outbox_support import offline, patient_writer, submitted

confirm = tasks.confirm.options(accept_unknown=True, label="django")


def setUpModule():
    for alias in "default", "second":
        call_command("migrate", database=alias, run_syncdb=True, verbosity=0)


def command(*arguments):
    call_command("bessemer_outbox", *arguments, stdout=(output := io.StringIO()))
    return output.getvalue()


@contextlib.contextmanager
def rolled_back(using="default"):
    with transaction.atomic(using):
        yield
        transaction.set_rollback(True, using)


class WithCluster(unittest.TestCase):
    def setUp(self):
        self.enterContext(patient_writer())
        self.addCleanup(command, "discard", "--all")
        self.addCleanup(Order.objects.all().delete)
        self.earlier = len(submitted())

    def new(self):
        """The arguments of this test's tasks."""
        return sorted(json.loads(task["payload"])["args"] for task in submitted()[self.earlier :])


class Transactions(WithCluster):
    def test_the_migration_matches_the_model(self):
        call_command("makemigrations", "bessemer_outbox", check=True, dry_run=True, verbosity=0)

    def test_only_committed_rows_become_tasks(self):
        with rolled_back():
            outbox.submit(confirm.call(1))
        with transaction.atomic():
            outbox.submit(confirm.call(2))
            with rolled_back():
                outbox.submit(confirm.call(3))
            # Django keeps the commit callbacks of a manual savepoint after its rollback.
            savepoint = transaction.savepoint()
            outbox.submit(confirm.call(4))
            transaction.savepoint_rollback(savepoint)
            self.assertEqual(self.new(), [])
        self.assertEqual((self.new(), command("list")), ([[2]], ""))

    def test_a_swallowed_error_decides_for_the_job_as_for_the_data(self):
        """PostgreSQL turns this commit into a rollback, and Django still runs its callbacks."""
        with transaction.atomic():
            Order.objects.create(number=1)
            outbox.submit(confirm.call(1))
            with contextlib.suppress(DatabaseError), connection.cursor() as cursor:
                cursor.execute("SELECT * FROM absent")
        self.assertEqual(self.new(), [[order.number] for order in Order.objects.all()])

    def test_outside_a_transaction_it_is_sent_at_once(self):
        outbox.submit(confirm.call("naïve 🔨"))
        self.assertEqual(self.new(), [["naïve 🔨"]])

    def test_a_coroutine_joins_the_transaction_of_its_caller(self):
        with rolled_back():
            async_to_sync(outbox.asubmit)(confirm.call(1))
        with transaction.atomic():
            async_to_sync(outbox.asubmit)(confirm.call(2))
        self.assertEqual(self.new(), [[2]])

    def test_a_manual_transaction_is_left_to_the_sweeper(self):
        transaction.set_autocommit(False)
        self.addCleanup(transaction.set_autocommit, True)
        outbox.submit(confirm.call(1))
        self.assertEqual(outbox.get().sweep(), 0)
        transaction.commit()
        self.assertEqual((outbox.get().sweep(), self.new()), (1, [[1]]))

    def test_each_database_has_its_own_outbox(self):
        with rolled_back(), transaction.atomic("second"):
            outbox.submit(confirm.call(1))
            outbox.submit(confirm.call(2), using="second")
        self.assertEqual(self.new(), [[2]])
        with self.assertRaisesRegex(ImproperlyConfigured, "BESSEMER_OUTBOX_DATABASES"):
            outbox.submit(confirm.call(3), using="unlisted")

    def test_a_missing_table_or_app_is_explained(self):
        with self.assertRaisesRegex(ImproperlyConfigured, "INSTALLED_APPS"):
            with django.test.override_settings(INSTALLED_APPS=["orders"]):
                outbox.submit(confirm.call(1))
        call_command("migrate", "bessemer_outbox", "zero", verbosity=0)
        self.addCleanup(call_command, "migrate", "bessemer_outbox", verbosity=0)
        with self.assertRaisesRegex(bessemer.ConfigurationError, "manage.py migrate"):
            outbox.submit(confirm.call(1))
        with self.assertRaisesRegex(CommandError, "bessemer_outbox is missing"):
            command("send")

    def test_the_command_lists_retries_and_discards(self):
        with self.assertLogs("bessemer", "ERROR"):
            kept, dropped = (outbox.submit(bessemer.function("late").call(n)) for n in (1, 2))
        self.assertRegex(command("list", "--refused"), f"{kept}  refused .* late  CodeMissing")
        self.assertEqual(command("discard", dropped), "1 discarded\n")
        with self.assertRaisesRegex(CommandError, f"no row {dropped}"):
            command("retry", dropped)
        self.assertEqual(json.loads(command("list", "--json"))["id"], kept)
        with self.assertRaisesRegex(CommandError, f"row {kept} was refused again: CodeMissing"):
            command("retry", "--refused")
        self.assertIn(": 0 sent, 0 waiting, 1 refused", command("send", "--once"))
        bessemer.testing.LocalCluster(os.environ["OUTBOX_BINARY"]).run(
            "code", "upload", "late", "--command", "true"
        )
        self.assertIn(": 1 sent, 0 waiting, 0 refused", command("retry", kept))
        self.assertEqual(self.new(), [[1]])

    def test_a_django_task_has_its_id_inside_the_transaction(self):
        with rolled_back():
            lost = tasks.ship.enqueue(1)
        with self.assertRaises(tasks.ship.get_backend().api.exceptions.TaskResultDoesNotExist):
            lost.refresh()
        with offline(), self.assertLogs("bessemer", "WARNING"), transaction.atomic():
            result = tasks.ship.enqueue(2)
            found = tasks.ship.get_result(result.id)
        self.assertEqual((found.status, found.args), ("READY", [2]))
        command("retry", "--all")
        self.assertEqual(self.new(), [[2]])
        self.assertEqual(tasks.ship.get_result(result.id).args, [2])


class Eager(django.test.TestCase):
    def test_tasks_run_at_the_commit(self):
        with bessemer.testing.eager(propagate=True) as calls:
            with self.captureOnCommitCallbacks(execute=True):
                outbox.submit(tasks.confirm.options(delay=60).call(1))
                results = [tasks.ship.enqueue(1), tasks.count.enqueue()]
                with rolled_back():
                    outbox.submit(tasks.confirm.call(2))
                Order.objects.create(number=1)
                self.assertEqual(calls, [])
            for result in results:
                result.refresh()
            self.assertEqual([result.return_value for result in results], [True, 1])
        self.assertEqual((len(calls), calls[0].args, calls[0].options), (3, (1,), {"delay": 60}))

    def test_a_sweep_stands_for_the_commit(self):
        with bessemer.testing.record() as calls:
            outbox.submit(tasks.confirm.call(1))
            self.assertEqual((len(calls), outbox.get().sweep(), len(calls)), (0, 1, 1))

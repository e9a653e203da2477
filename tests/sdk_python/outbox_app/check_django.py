"""Uses the outbox as a Django project does. No worker runs, so the tasks stay as submitted."""

import asyncio
import contextlib
import io
import json
import os
import unittest
from unittest import mock

import django
import django.test
from asgiref.sync import async_to_sync
from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.core.management import CommandError, call_command
from django.core.signals import request_finished, request_started
from django.db import DatabaseError, connection, connections, transaction

import bessemer
import bessemer.django.setup
import bessemer.testing
from bessemer.django import outbox, submit_on_commit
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
    earlier = 0

    def setUp(self):
        self.enterContext(patient_writer())
        self.addCleanup(command, "discard", "--all")
        self.addCleanup(Order.objects.all().delete)
        WithCluster.earlier += len(submitted(self.earlier))

    def new(self):
        """The arguments of this test's tasks."""
        return sorted(json.loads(task["payload"])["args"] for task in submitted(self.earlier))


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

    def test_using_selects_one_of_several_transactions(self):
        with rolled_back(), transaction.atomic("second"):
            outbox.submit(confirm.call(1))
            outbox.submit(confirm.call(2), using="second")
            submit_on_commit(confirm.call(3), using="second")
        self.assertEqual(self.new(), [[2], [3]])
        with django.test.override_settings(BESSEMER_OUTBOX_DATABASES=["default"]):
            with self.assertRaisesRegex(ImproperlyConfigured, "BESSEMER_OUTBOX_DATABASES"):
                outbox.submit(confirm.call(3), using="second")

    def test_what_the_cluster_can_never_accept_raises_before_the_commit(self):
        long = confirm.options(unique="u" * 321).call(2)
        for alias in "default", "bare":
            with transaction.atomic(alias):
                self.assertRaisesRegex(ValueError, "key", confirm.options(key="acme\n").submit, 1)
                for submit in outbox.submit, bessemer.submit_all:
                    self.assertRaisesRegex(ValueError, "unique", submit, [confirm.call(1), long])
                    self.assertFalse(submit([]))
        self.assertEqual((self.new(), command("list")), ([], ""))

    def test_a_missing_table_or_app_is_explained(self):
        with self.assertRaisesRegex(ImproperlyConfigured, "INSTALLED_APPS"):
            with django.test.override_settings(INSTALLED_APPS=["orders"]):
                outbox.submit(confirm.call(1))
        call_command("migrate", "bessemer_outbox", "zero", verbosity=0)
        self.addCleanup(call_command, "migrate", "bessemer_outbox", verbosity=0)
        with self.assertRaisesRegex(bessemer.ConfigurationError, "manage.py migrate"):
            outbox.submit(confirm.call(1))
        with transaction.atomic():
            confirm.submit(2)
        self.assertEqual(self.new(), [[2]])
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
        with offline():
            with self.assertLogs("bessemer", "WARNING"), transaction.atomic("second"):
                result = tasks.ship.enqueue(2)
                self.assertEqual(tasks.ship.get_result(result.id).args, [2])
            found = tasks.ship.get_result(result.id)
        self.assertEqual((found.status, found.args), ("READY", [2]))
        command("retry", "--all")
        self.assertEqual(self.new(), [[2]])
        self.assertEqual(tasks.ship.get_result(result.id).args, [2])

    def test_a_result_from_the_sdk_of_0_5_stays_readable(self):
        id = "django-" + os.urandom(16).hex()
        bessemer.function("orders.tasks.ship").options(reference=id).submit(1)
        self.assertEqual(tasks.ship.get_result(id).args, [1])


def in_a_coroutine(submit):
    async def call(number):
        result = submit(number)
        return await result if asyncio.iscoroutine(result) else result

    return call


def enqueue_with(**options):
    backend = bessemer.django.Backend("default", {"OPTIONS": options})
    return lambda number: backend.enqueue(tasks.ship, [number], {})


def pair(number):
    return bessemer.group([confirm.call(number)])


PLAIN_FORMS = [
    confirm.submit,
    lambda number: bessemer.submit_all([confirm.call(number)]),
    lambda number: pair(number).submit(),
    lambda number: submit_on_commit(confirm.call(number)),
    tasks.ship.enqueue,
    async_to_sync(tasks.ship.aenqueue),
    async_to_sync(in_a_coroutine(confirm.asubmit)),
    async_to_sync(in_a_coroutine(confirm.submit)),
    async_to_sync(in_a_coroutine(lambda number: pair(number).asubmit())),
    lambda number: asyncio.run(bessemer.asubmit_all([confirm.call(number)])),
]
OUTBOX_FORMS = [lambda number: outbox.submit(confirm.call(number)), enqueue_with(outbox=True)]


class PlainSubmits(WithCluster):
    def test_every_form_follows_the_open_transaction(self):
        expected = []
        for alias in "default", "second", "bare":
            forms = PLAIN_FORMS if alias == "bare" else PLAIN_FORMS + OUTBOX_FORMS
            with rolled_back(alias):
                for form in forms:
                    form(0)
            with transaction.atomic(alias):
                for index, form in enumerate(forms):
                    form(f"{alias} {index:02}")
                    with rolled_back(alias):
                        form(0)
                self.assertEqual(len(self.new()), len(expected))
            expected += [[f"{alias} {index:02}"] for index in range(len(forms))]
        self.assertEqual((self.new(), command("list")), (sorted(expected), ""))

    def test_a_crash_at_the_commit_loses_nothing(self):
        for alias in "default", "second":
            with transaction.atomic(alias):
                for form in PLAIN_FORMS:
                    form(1)
                connections[alias].run_on_commit.clear()
        command("retry", "--all")
        self.assertEqual(self.new(), [[1]] * 2 * len(PLAIN_FORMS))

    def test_several_transactions_must_all_commit(self):
        for outer, inner in ("default", "second"), ("second", "default"), ("bare", "default"):
            with rolled_back(outer), transaction.atomic(inner):
                confirm.submit(0)
            with transaction.atomic(outer):
                with rolled_back(inner):
                    confirm.submit(0)
                with rolled_back(outer), transaction.atomic(inner):
                    confirm.submit(0)
                with transaction.atomic(inner):
                    handle = confirm.submit(outer)
                self.assertRaisesRegex(bessemer.Error, "not committed", handle.status)
                if outer != "bare":
                    connections[outer].run_on_commit.clear()
        command("retry", "--all")
        self.assertEqual(self.new(), [["bare"], ["default"], ["second"]])

    def test_a_request_does_not_wait_for_a_database_that_it_has_not_used(self):
        def request(view):
            request_started.send(None)
            try:
                with transaction.atomic(other):
                    with transaction.atomic():
                        view()
                    connections[other].run_on_commit.clear()  # The process dies here.
            finally:
                request_finished.send(None)

        def order():
            Order.objects.create(number=Order.objects.count())
            confirm.submit(other)
            with rolled_back(other):
                confirm.submit(0)

        for other in "second", "bare":
            with contextlib.ExitStack() as stack:
                for alias in "default", other:
                    stack.enter_context(
                        mock.patch.dict(connections.settings[alias], ATOMIC_REQUESTS=True)
                    )
                apps.get_app_config("bessemer_outbox").ready()
                request(order)
                with self.assertRaises(ZeroDivisionError):
                    request(lambda: confirm.submit(0) and 1 / 0)
                if other == "bare":
                    request(lambda: confirm.submit("nothing written"))
        command("retry", "--all")
        self.assertEqual(self.new(), [["bare"], ["nothing written"], ["second"]])

    def test_a_failing_hook_or_submit_drops_no_other_job(self):
        with self.assertRaises(ZeroDivisionError), self.assertLogs("bessemer", "ERROR"):
            with transaction.atomic("bare"):
                transaction.on_commit(lambda: 1 / 0, "bare")
                bessemer.function("misspelled").submit()
                confirm.submit(1)
        self.assertEqual(self.new(), [[1]])

    def test_a_manual_savepoint_without_an_outbox(self):
        with transaction.atomic("bare"):
            confirm.submit(1)
            savepoint = transaction.savepoint("bare")
            confirm.submit(0)
            transaction.savepoint_rollback(savepoint, "bare")
        self.assertEqual(self.new(), [[1]])

    def test_a_manual_transaction(self):
        for alias in "default", "bare":
            transaction.set_autocommit(False, alias)
            try:
                confirm.submit(0)
                transaction.rollback(alias)
                handle = confirm.submit(alias)
                self.assertRaisesRegex(bessemer.Error, "not committed", handle.status)
                transaction.commit(alias)
            finally:
                transaction.set_autocommit(True, alias)
        self.assertEqual((self.new(), command("list")), ([["bare"], ["default"]], ""))

    def test_a_crash_loses_no_job_with_an_idempotency_key_or_replace(self):
        name = os.urandom(8).hex()
        forms = [
            confirm.options(unique=name, replace=True).submit,
            confirm.options(idempotency_key=name).submit,
            lambda number: bessemer.submit_all([confirm.call(number)], idempotency_key=f"{name}s"),
            lambda number: pair(number).submit(idempotency_key=f"{name}g"),
        ]
        with transaction.atomic():
            handles = [form(index) for index, form in enumerate(forms)]
            connection.run_on_commit.clear()
        command("retry", "--all")
        self.assertEqual(self.new(), [[0], [1], [2], [3]])
        with transaction.atomic():
            self.assertEqual([form(n) for n, form in enumerate(forms)][1].id, handles[1].id)
        direct = [form(index) for index, form in enumerate(forms)]
        self.assertEqual(direct[1].id, bessemer.TaskHandle(handles[1].id).status()["id"])
        self.assertEqual((self.new(), command("list")), ([[0], [1], [2], [3]], ""))

    def test_what_cannot_be_a_row_raises_before_the_commit(self):
        other = confirm.options(client=bessemer.Client())
        with transaction.atomic():
            self.assertRaisesRegex(ValueError, "'client'", other.submit, 0)
            transaction.on_commit(other.call(1).submit)
            with mock.patch("bessemer.django._submits.ROW_BYTES_MAX", 10):
                if connection.vendor == "mysql":
                    self.assertRaisesRegex(ValueError, "Split it", confirm.submit, 0)
        with transaction.atomic("bare"):
            other.submit(2)
        self.assertEqual(self.new(), [[1], [2]])

    def test_an_immediate_job_survives_a_rollback(self):
        immediate = confirm.options(immediate=True)
        with rolled_back():
            immediate.submit(1)
            bessemer.group([immediate.call(2)]).submit()
            enqueue_with(immediate=True)(3)
            self.assertRaises(bessemer.ResultTimeout, confirm.call(4).invoke, 0)
            mixed = [immediate.call(0), confirm.call(0)]
            self.assertRaisesRegex(ValueError, "immediate", bessemer.submit_all, mixed)
        self.assertEqual(self.new(), [[1], [2], [3], [4]])

    def test_a_handle_waits_for_its_row(self):
        with rolled_back():
            lost = confirm.submit(0)
        self.assertRaisesRegex(bessemer.Rejected, "rolled back", lost.result)
        unique = confirm.options(unique=os.urandom(8).hex(), reference="free")
        with transaction.atomic():
            first, second, group = unique.submit(1), unique.submit(1), pair(2).submit()
            for read in first.result, group.result, lambda: first.existed:
                self.assertRaisesRegex(bessemer.Error, "not committed", read)
            self.enterContext(mock.patch.object(outbox.get()._writer, "paused_until", 1e18))
        self.assertRaisesRegex(bessemer.ResultTimeout, "still waits", first.result, 0)
        command("retry", "--all")
        self.assertEqual(({first.existed, second.existed}, group.status()["total"]), ({0, 1}, 1))
        tasks = [bessemer.TaskHandle(one.id).status() for one in (first, second)]
        self.assertEqual((tasks[0]["id"], tasks[0]["reference"]), (tasks[1]["id"], "free"))

    def test_a_handle_has_a_stream_after_the_commit(self):
        with transaction.atomic():
            handle = confirm.submit(1)
            self.assertRaisesRegex(bessemer.Error, "not committed", list, handle.stream())
        handle.cancel()
        self.assertEqual([one.state for one in handle.stream(timeout=60)], ["cancelled"])
        self.assertIn("/streams/", handle.stream_url())

    def test_a_handle_reports_a_refusal(self):
        with self.assertLogs("bessemer", "ERROR"), transaction.atomic():
            handle = bessemer.function("misspelled").submit()
        with self.assertRaises(bessemer.Rejected) as caught:
            handle.result()
        self.assertEqual(caught.exception.code, "CodeMissing")


@unittest.skipUnless(os.environ.get("OUTBOX_HAS_SCHEMAS"), "It needs a session of PostgreSQL.")
class Postgres(WithCluster):
    def setUp(self):
        super().setUp()
        self.execute = self.enterContext(connection.cursor()).execute
        self.execute("CREATE SCHEMA acme; CREATE TABLE acme.bessemer_outbox (LIKE bessemer_outbox)")
        self.addCleanup(self.execute, "DROP SCHEMA acme CASCADE")
        outbox.get()._schema = None  # As in a new process.

    def test_a_tenant_writes_where_the_sweeper_reads(self):
        with transaction.atomic():
            self.execute("SET LOCAL search_path = acme, public")
            confirm.submit(1)
            connection.run_on_commit.clear()
        command("retry", "--all")
        self.assertEqual(self.new(), [[1]])

    def test_a_table_that_only_a_tenant_has_is_refused(self):
        self.execute("ALTER TABLE bessemer_outbox RENAME TO hidden")
        self.addCleanup(self.execute, "ALTER TABLE hidden RENAME TO bessemer_outbox")
        with transaction.atomic():
            self.execute("SET LOCAL search_path = acme, public")
            with self.assertRaisesRegex(bessemer.ConfigurationError, "acme.*TENANT_APPS"):
                confirm.submit(1)

    def test_a_read_only_transaction_submits_at_its_commit(self):
        with transaction.atomic():
            self.execute("SET TRANSACTION READ ONLY")
            confirm.submit(1)
        self.assertEqual(self.new(), [[1]])

    def test_the_sweeper_does_not_use_the_pool(self):
        options = connections.settings["default"]["OPTIONS"]
        with mock.patch.dict(options, pool={"max_size": "invalid"}):
            self.assertEqual(outbox.get().sweep(), 0)


class Eager(django.test.TestCase):
    def test_tasks_run_at_the_commit(self):
        with bessemer.testing.eager(propagate=True) as calls:
            with self.captureOnCommitCallbacks(execute=True):
                outbox.submit(tasks.confirm.options(delay=60).call(1))
                backend = bessemer.django.Backend("default", {"OPTIONS": {"outbox": True}})
                results = [backend.enqueue(tasks.ship, [1], {})]
                results.append(backend.enqueue(tasks.count, [], {}))
                with rolled_back():
                    outbox.submit(tasks.confirm.call(2))
                Order.objects.create(number=1)
                self.assertEqual(calls, [])
            for result in results:
                result.refresh()
            self.assertEqual([result.return_value for result in results], [True, 1])
        self.assertEqual((len(calls), calls[0].args, calls[0].options), (3, (1,), {"delay": 60}))

    def test_the_tests_own_transaction_does_not_count(self):
        with bessemer.testing.eager(propagate=True) as calls:
            self.assertFalse(tasks.confirm.submit(1).result())
            with rolled_back():
                tasks.confirm.submit(0)
            with transaction.atomic():
                with transaction.atomic():
                    handle, result = tasks.confirm.submit(1), tasks.count.enqueue()
                Order.objects.create(number=1)
                self.assertEqual(len(calls), 1)
            result.refresh()
            self.assertEqual((handle.result(), result.return_value, len(calls)), (True, 1, 3))
        self.assertEqual((calls[1].id, calls[1].options), (handle.id, {}))

    def test_submit_on_commit_waits_for_the_tests_callbacks(self):
        with bessemer.testing.record() as calls, self.captureOnCommitCallbacks() as callbacks:
            submit_on_commit(tasks.confirm.call(1))
        self.assertEqual((calls, len(callbacks)), ([], 1))

    def test_a_job_is_not_in_the_transaction_of_its_caller(self):
        parent = bessemer.task(name="parent")(lambda: tasks.confirm.submit(1).result())
        with bessemer.testing.eager(propagate=True), transaction.atomic():
            self.assertFalse(parent.invoke())

    def test_each_commit_of_a_job_has_its_own_group(self):
        @bessemer.task
        def parent():
            names = []
            for block in rolled_back, transaction.atomic, transaction.atomic:
                with block():
                    names.append(pair(1).submit().name)
            return names

        with bessemer.testing.eager(propagate=True) as calls:
            first, *others = parent.invoke()
        self.assertEqual((others, len(calls)), ([first, f"{first}-2"], 3))

    def test_a_sweep_stands_for_the_commit(self):
        with bessemer.testing.record() as calls:
            outbox.submit(tasks.confirm.call(1))
            self.assertEqual((len(calls), outbox.get().sweep(), len(calls)), (0, 1, 1))

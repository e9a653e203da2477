"""Uses `django.tasks` as a web process does, while one process runs the tasks."""

import asyncio
import datetime
import sys
import unittest
from unittest import mock

import django
from django.core.exceptions import ImproperlyConfigured
from django.db import transaction
from django.utils import timezone

import bessemer
import bessemer.django.setup
import bessemer.testing
from shop import tasks

if django.VERSION >= (6,):
    from django.tasks import default_task_backend, exceptions
else:
    from django_tasks import default_task_backend, exceptions


def finished(result):
    try:
        bessemer.TaskHandle(result.id).result(60)
    except bessemer.TaskFailed as error:
        print(error)
    result.refresh()
    return result


def status(result):
    return bessemer.TaskHandle(result.id).status()


def subtract(a, b):
    return a - b


class Anywhere:
    def test_a_result(self):
        result = tasks.add.enqueue(2, b=3)
        self.assertEqual(finished(result).return_value, 5)
        found = default_task_backend.get_result(result.id)
        self.assertEqual((found.task, found.args, found.kwargs), (tasks.add, [2], {"b": 3}))

    def test_a_coroutine(self):
        result = asyncio.run(tasks.pair.aenqueue((1, 2)))
        self.assertEqual(finished(result).return_value, [[1, 2], "text"])

    def test_a_failure(self):
        result = finished(tasks.fail.enqueue())
        (error,) = result.errors
        self.assertEqual((result.status, error.exception_class), ("FAILED", tasks.OutOfStock))
        self.assertIn('raise OutOfStock("no anvils")', error.traceback)
        self.assertIn("FAILED", finished(tasks.seen_signals.enqueue(result.id)).return_value)

    def test_the_class_of_an_error(self):
        for task, cls in (tasks.fail_together, tasks.Many), (tasks.fail_quoting, tasks.OutOfStock):
            self.assertIs(finished(task.enqueue()).errors[0].exception_class, cls)

    def test_keys_become_strings(self):
        result = finished(tasks.by_year.enqueue({7: "a"}))
        self.assertEqual(result.return_value, {"2024": {"7": "a"}, "null": result.id})

    def test_an_id_that_is_read_before_the_commit_stays(self):
        backend = default_task_backend
        with transaction.atomic():
            result = backend.enqueue(tasks.by_year, [1], {})
            retried = backend.enqueue(tasks.second_try, ["word"], {})
            ids = [result.id, retried.id]
            self.assertRaises(exceptions.TaskResultDoesNotExist, backend.get_result, ids[0])
        self.assertEqual([result.id, retried.id], ids)
        self.assertEqual(bessemer.TaskHandle(ids[0]).result(60)["null"], ids[0])
        self.assertEqual(bessemer.TaskHandle(ids[1]).result(60), [2, ids[1], "word"])
        retried.refresh()
        self.assertEqual((retried.status, len(retried.errors)), ("SUCCESSFUL", 1))
        self.assertEqual(backend.get_result(ids[1]), retried)

    def test_a_retry_keeps_the_id(self):
        result = finished(tasks.second_try.enqueue("word"))
        self.assertEqual(result.return_value, [2, result.id, "word"])
        self.assertEqual([error.exception_class for error in result.errors], [KeyError])


class Eager(Anywhere, unittest.TestCase):
    def setUp(self):
        self.enterContext(bessemer.testing.eager(propagate=False))

    def test_enqueue_waits_for_the_commit(self):
        backend = default_task_backend
        with transaction.atomic():
            kept = backend.enqueue(tasks.add, [1, 2], {})
            with transaction.atomic():
                dropped = backend.enqueue(tasks.add, [3, 4], {})
                transaction.set_rollback(True)
            self.assertRaises(TypeError, backend.enqueue, tasks.add, [1], {})
            self.assertNotIn([kept.id, "READY"], tasks.SIGNALS)
        self.assertIn([kept.id, "READY"], tasks.SIGNALS)
        self.assertEqual(finished(kept).return_value, 3)
        self.assertRaises(exceptions.TaskResultDoesNotExist, dropped.refresh)
        self.assertTrue(backend.enqueue(tasks.add, [1, 2], {}).id)

    def test_a_queue_that_no_worker_knows_is_refused(self):
        backend = bessemer.django.Backend("default", {"QUEUES": []})
        with mock.patch.object(type(tasks.add), "get_backend", return_value=backend):
            tasks.add.enqueue(1, 1)
            tasks.add.using(queue_name="mail").enqueue(1, 1)
            with self.assertRaisesRegex(exceptions.TaskException, "'unlisted'.*QUEUES"):
                tasks.add.using(queue_name="unlisted").enqueue(1, 1)

    @unittest.skipIf(sys.version_info < (3, 14), "Older releases evaluate annotations at once.")
    def test_annotations_are_not_evaluated(self):
        source = "@task\ndef total(prices: Sequence[int]) -> Unknown:\n    return sum(prices)"
        exec(source, vars(tasks))
        self.assertEqual(finished(tasks.total.enqueue([1, 2])).return_value, 3)

    def test_bad_input(self):
        self.assertRaisesRegex(TypeError, "missing .* 'b'", tasks.add.enqueue, 1)
        self.assertRaises(TypeError, tasks.add.enqueue, 1, object())
        self.assertRaisesRegex(TypeError, "function.call", bessemer.django.submit_on_commit, print)
        for option in "retrys", "pool":
            with self.assertRaisesRegex(ImproperlyConfigured, option):
                bessemer.django.Backend("default", {"OPTIONS": {option: "1"}})


class Backport(unittest.TestCase):
    """On Django 6, it is installed beside `django.tasks`."""

    def test_its_own_signals_and_exceptions_are_used(self):
        import django_tasks.exceptions
        import django_tasks.signals

        receiver, task = mock.Mock(spec=[]), django_tasks.task(subtract)
        django_tasks.signals.task_enqueued.connect(lambda **_: receiver(), weak=False)
        with bessemer.testing.eager():
            self.assertIsInstance(finished(task.enqueue(3, 1)), django_tasks.TaskResult)
            self.assertRaises(django_tasks.exceptions.TaskResultDoesNotExist, task.get_result, "0")
        self.assertRaises(django_tasks.exceptions.InvalidTaskError, task.using, queue_name="none")
        self.assertEqual(receiver.call_count, 1)


class Cluster(Anywhere, unittest.TestCase):
    def test_times_and_signals(self):
        result = finished(tasks.add.enqueue(1, 1))
        self.assertTrue(result.enqueued_at <= result.started_at <= result.finished_at)
        self.assertEqual(result.attempts, 1)
        self.assertEqual(tasks.seen_signals.call(result.id), ["READY"])
        seen = finished(tasks.seen_signals.enqueue(result.id)).return_value
        self.assertEqual(seen, ["RUNNING", "SUCCESSFUL"])

    def test_a_delay_and_a_cancellation(self):
        later = timezone.now() + datetime.timedelta(days=1)
        result = tasks.add.using(run_after=later).enqueue(1, 1)
        self.assertEqual(tasks.add.get_result(result.id).status, "READY")
        self.assertAlmostEqual(status(result)["delayed_until_ms"], later.timestamp() * 1000, -6)
        bessemer.TaskHandle(result.id).cancel()
        self.assertIs(finished(result).errors[0].exception_class, bessemer.TaskFailed)

    def test_priorities(self):
        results = [tasks.add.using(priority=n).enqueue(1, 1) for n in (-100, 0, 1)]
        self.assertEqual([status(one)["priority"] for one in results], ["low", "medium", "high"])

    def test_queues(self):
        outer = tasks.mail.enqueue()
        self.assertEqual((status(outer)["pool"], status(outer)["priority"]), ("mail", "low"))
        inner = finished(tasks.add.get_result(finished(outer).return_value))
        self.assertEqual((status(inner)["pool"], inner.return_value), ("bulk", 2))

    def test_a_step_follows_its_transaction(self):
        with transaction.atomic():  # The job then has an early id.
            result = tasks.order.enqueue()
        self.assertEqual(finished(result).return_value, ["rolled back", "kept"])

    def test_a_task_enqueues_in_its_own_transaction(self):
        outer = finished(tasks.enqueue_in_a_transaction.enqueue())
        inner = finished(tasks.add.get_result(outer.return_value))
        self.assertEqual((inner.return_value, status(inner)["started_by"]), (3, outer.id))

    def test_other_ids(self):
        other = bessemer.function("beside_the_views").submit()
        self.assertEqual(other.result(60), "found")
        for id in "", "../codes", "word", "0" * len(other.id), other.id:
            self.assertRaises(exceptions.TaskResultDoesNotExist, tasks.add.get_result, id)
        added = tasks.add.enqueue(1, 1)
        self.assertRaises(exceptions.TaskResultMismatch, tasks.fail.get_result, added.id)

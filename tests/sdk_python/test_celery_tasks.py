"""Celery's tasks on `bessemer worker --celery`: calls, retries, limits, signals, integrations."""

import datetime
import decimal
import json
import sys
import uuid
from collections import Counter
from unittest import mock

import pytest

from bessemer.celery import _submit
from celery import group
from celery.exceptions import TaskRevokedError, TimeLimitExceeded
from kombu.exceptions import ContentDisallowed
from testkit import wait_until
from testkit.celery import CeleryTest


@pytest.mark.nightly("long-celery")
class Tasks(CeleryTest):
    module = "celery_tasks_app"
    worker_arguments = ("-c", "1")

    def end_of(self, result):
        return self.ended(self.task_of(result)["id"])

    @pytest.mark.quick
    def test_arguments_keep_their_types(self):
        now = datetime.datetime.now(datetime.UTC)
        value = [now, decimal.Decimal("1.10"), uuid.uuid4(), "é\0", 2**70, 0.1]
        for compression in None, "zlib":
            result = self.tasks.echo.apply_async([value], compression=compression)
            self.assertEqual(result.get(60), value)
        for odd in float("nan"), "\ud800":
            self.assertEqual(self.tasks.show.delay(odd).get(60), repr(odd))

    @pytest.mark.quick
    def test_a_task_sees_its_request_and_has_a_log(self):
        options = {"task_id": "order/7 é", "headers": {"tenant": "a"}, "priority": 9}
        seen = self.app.send_task(self.tasks.context.name, **options).get(60)
        delivery = {"exchange": "", "routing_key": "celery", "priority": 9, "redelivered": False}
        expected = {"id": "order/7 é", "headers": {"tenant": "a"}, "delivery_info": delivery}
        self.assertEqual(seen, expected)
        result = self.tasks.context.delay()
        log = self.log_of(self.task_of(result)["id"])
        self.assertIn("printed", log)
        self.assertIn(f"context[{result.id}]: logged", log)

    def test_a_payload_can_be_written_by_hand(self):
        def run(payload):
            body = {"tasks": [{"code": self.tasks.note.name, "payload": json.dumps(payload)}]}
            return self.ended(self.ok(self.call("POST", f"{self.v1}/tasks", body))["ids"][0])

        self.assertEqual(run({"kwargs": {"name": "by-hand"}})["state"], "complete")
        self.assertEqual(self.tasks.records("by-hand"), ["ran"])
        self.assertIn("The field 'name' is unknown", run({"name": "by-hand"})["message"])

    @pytest.mark.quick
    def test_a_task_waits_for_its_eta_and_expires(self):
        echo = self.tasks.echo
        self.assertEqual(self.task_of(echo.apply_async([1], countdown=3600))["state"], "delayed")
        self.assertEqual(echo.apply_async([1], countdown=0.05, expires=3600).get(60), 1)
        for options in (
            {"expires": -5, "countdown": 3600},
            {"expires": 0.05, "countdown": 0.1},
        ):
            with self.assertRaises(TaskRevokedError):
                echo.apply_async([1], **options).get(60)

    @pytest.mark.quick
    def test_a_retry_is_linked_and_calls_the_hooks(self):
        result = self.tasks.flaky.apply_async([1], headers={"tenant": "a"})
        self.assertEqual(result.get(60), [1, {"tenant": "a"}])
        first = self.ended(self.end_of(result)["original"])
        self.assertEqual(first["state"], "error")
        self.assertIn("KeyError", first["message"])
        self.assertEqual(
            self.tasks.records(result.id),
            ["before_start", "call", "on_retry", "postrun RETRY", "Request.on_failure"]
            + ["before_start", "call", "on_success", "postrun SUCCESS"],
        )

    def test_the_last_retry_fails_with_its_exception(self):
        result = self.tasks.flaky.delay(9)
        with self.assertRaisesRegex(KeyError, "not yet"):
            result.get(60)
        self.assertEqual(self.tasks.records(result.id).count("call"), 3)
        log = self.output("task", "logs", self.end_of(result)["id"])
        self.assertEqual(log.count("KeyError: 'not yet'"), 1, log)

    def test_a_retry_need_not_raise(self):
        result = self.tasks.count_down.delay(2)
        wait_until("three runs", 60, lambda: self.tasks.records(result.id) == [2, 1, 0])

    def test_keys_and_unique_tasks(self):
        sync = self.tasks.sync
        first = sync.apply_async([7], countdown=3600)
        self.assertEqual(sync.delay(customer=7).id, first.id)
        retried = sync.apply_async([8, 2], bessemer={"key": "chosen"})
        self.assertEqual(retried.get(60), 2)
        keys = [self.task_of(one)["key"] for one in (first, retried)]
        self.assertEqual(keys, ["customer-7", "chosen"])

    def test_replace_supersede_and_once(self):
        def send(customer, failures=0, countdown=None, **own):
            options = {"countdown": countdown, "bessemer": own}
            return self.tasks.sync.apply_async([customer, failures], **options)

        for older, newer in [{"replace": True}] * 2, [{"supersede": 1}, {"supersede": 2}]:
            first = send(20, countdown=3600, unique="u", **older)
            self.assertEqual(send(21, 1, unique="u", cost=2, **newer).get(60), 1)
            self.assertRaises(TaskRevokedError, first.get, 60)
        first = send(22, 1, unique=None, once="o")
        self.assertEqual((first.get(60), send(23, unique=None, once="o").id), (1, first.id))

    def test_ignore_and_reject(self):
        ignored = self.tasks.ignored.delay()
        self.assertEqual((self.end_of(ignored)["state"], ignored.state), ("complete", "SKIPPED"))
        self.assertEqual(self.tasks.rejected.delay(True).get(60), "redelivered")
        self.assertIn("busy", self.end_of(self.tasks.rejected.delay(False))["message"])

    @pytest.mark.quick
    def test_the_soft_time_limit_interrupts(self):
        # Under load, the limit may come before the task's `try`.
        result = self.tasks.hang.apply_async(soft_time_limit=0.2)
        self.assertRegex(repr(result.get(60, propagate=False)), "cleaned up|SoftTimeLimit")
        self.assertIn("timeout soft=True", self.tasks.records(result.id))

    def test_a_group_is_sent_in_batches(self):
        self.enterContext(mock.patch.object(_submit, "BATCH_SECONDS_MAX", 3600))
        send = self.enterContext(mock.patch.object(_submit, "send", wraps=_submit.send))
        for kind in list, iter:
            result = group(kind(self.tasks.echo.s(index) for index in range(4))).delay()
            self.assertEqual(result.get(60), [0, 1, 2, 3])
        self.assertEqual([len(call.args[1]) for call in send.call_args_list], [4, 1, 3])

    def test_an_unknown_name_waits_and_an_unknown_content_type_is_refused(self):
        self.assertEqual(self.task_of(self.app.send_task("shop.missing"))["state"], "waiting")
        with self.assertRaisesRegex(ContentDisallowed, "python-serialize.*accept_content"):
            self.tasks.note.apply_async(kwargs={"name": "pickled"}, serializer="pickle").get(60)
        self.assertEqual(self.tasks.records("pickled"), [])

    def extra_worker(self, queue, *arguments, **env):
        log = self.work / f"{uuid.uuid4()}.log"
        return self.start_worker(self, log, self.module, "-Q", queue, *arguments, **env)

    def test_the_hard_time_limit_kills(self):
        result = self.tasks.hang.apply_async(time_limit=1)
        with self.assertRaises(TimeLimitExceeded):
            result.get(60)
        wait_until("the hook", 60, lambda: "timeout soft=False" in self.tasks.records(result.id))

    def test_a_worker_has_its_queue_and_sends_its_signals_once(self):
        results = [
            self.tasks.show.apply_async([{index}], queue="other", serializer="pickle")
            for index in range(2)
        ]
        env = {"ALSO_ACCEPT": "pickle", "WORKER_NAME": "other"}
        worker = self.extra_worker("other", "-P", "solo", "--max-tasks-per-child=2", **env)
        self.assertEqual([result.get(60) for result in results], ["{0}", "{1}"])
        self.assertEqual(self.tasks.echo.apply_async([1], queue="other").get(60), 1)
        self.assertNotIn("worker_shutdown", self.tasks.records("worker-other"))
        worker.terminate()
        self.assertEqual(worker.wait(60), 0)
        counts = {"init": 2, "process_init": 2, "process_shutdown": 2, "ready": 1, "shutdown": 1}
        self.assertEqual(
            Counter(self.tasks.records("worker-other")),
            {f"worker_{name}": count for name, count in counts.items()},
        )

    @pytest.mark.slow
    def test_a_task_that_runs_again_does_not_double_its_successors(self):
        fragile, note, records = self.tasks.fragile, self.tasks.note, self.tasks.records
        linked = fragile.s("succeed").set(link=[note.s(name="link-0"), note.s(name="link-1")])
        results = [
            (linked | note.s(name="chain")).delay().parent,
            fragile.apply_async(["fail"], link_error=self.tasks.note_error.s()),
            fragile.delay("replace"),
        ]
        ids = [self.task_of(result)["id"] for result in results]
        worker = self.extra_worker("fragile", "-c", "3", "--drain-secs=0")
        wait_until("the first runs", 60, lambda: all(records(result.id) for result in results))
        worker.terminate()
        worker.wait(60)
        self.extra_worker("fragile", "-c", "1")
        self.assertEqual([self.ended(id)["state"] for id in ids], ["complete", "error", "complete"])
        self.assertEqual([len(records(result.id)) for result in results], [2, 2, 2])
        self.assertEqual(results[2].get(60), [1, 1])
        # With the last priority, it runs after any duplicate.
        self.tasks.echo.apply_async([1], priority=9).get(60)
        for name in "link-0", "link-1", "chain", "errback", "member-0", "member-1":
            self.assertEqual(records(name), ["ran"], name)

    def test_django_sentry_and_opentelemetry(self):
        self.start_worker(self, self.work / "log", "celery_django_app", "-c", "1", "--app=shop")
        self.execute(sys.executable, "-c", "import celery_django_app as app; app.check()")

    def test_celery_worker_says_what_to_run(self):
        done = self.execute(sys.executable, "-m", "celery", "-A", self.module, "worker", status=1)
        self.assertIn("bessemer worker --celery", done.stderr)

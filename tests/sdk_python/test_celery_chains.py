"""A Celery task's successor, which the cluster creates in the entry that ends the task."""

import contextlib
import pathlib
import uuid

import pytest

from celery import chain
from celery.exceptions import TaskRevokedError, WorkerLostError
from kombu.exceptions import OperationalError
from testkit import wait_until
from testkit.celery import CeleryTest


class Chains(CeleryTest):
    module = "celery_chains_app"

    def pair(self, first, second):
        """Returns the results of both tasks."""
        successor = str(uuid.uuid4())
        first.kwargs["watch"] = successor
        result = chain(first, second.set(task_id=successor)).delay()
        return result.parent, result

    def refused(self):
        """A signature whose function has no room."""
        with contextlib.suppress(OperationalError):
            self.tasks.narrow.apply_async([0], countdown=3600)
        return self.tasks.narrow.s()

    def helper_of(self, result):
        found = self.ok(self.call("GET", f"{self.v1}/references/{result.id}"))
        return found.get("task", {}).get("id")

    def lines(self, name):
        path = pathlib.Path(self.directory, name)
        return path.read_text().split() if path.exists() else []

    def way_of(self, result):
        self.ended(self.task_of(result)["id"])
        return self.lines(result.id)

    def test_a_successor_is_created_when_its_predecessor_ends(self):
        first, second = self.pair(self.tasks.add.s(1), self.tasks.add.s())
        self.assertEqual((second.get(60), first.get(60), self.way_of(first)), (3, 2, ["carried"]))
        before, after = self.task_of(first), self.task_of(second)
        self.assertEqual(after["created_at_ms"], before["ended_at_ms"])
        self.assertEqual(after["started_by"], before["id"])
        self.assertEqual([child.id for child in first.children], [second.id])
        stored = self.call("GET", f"{self.v1}/tasks/{before['id']}/result")
        self.assertNotIn("bsm_task_", str(stored))

    def test_an_ignored_result_carries_a_successor_too(self):
        first, second = self.pair(self.tasks.add.s(1).set(ignore_result=True), self.tasks.add.s())
        self.assertEqual((second.get(60), self.way_of(first)), (3, ["carried"]))

    def test_a_hook_and_a_large_message_keep_the_separate_request(self):
        first, second = self.pair(self.tasks.hooked.s(1), self.tasks.add.s())
        self.assertEqual((second.get(60), self.way_of(first)), (3, ["submitted"]))
        for successor, value in (self.tasks.length.s(), 200_000), (self.tasks.add.si(1), 2):
            first, second = self.pair(self.tasks.repeat.s(200_000), successor)
            self.assertEqual((second.get(60), self.way_of(first)), (value, ["submitted"]))

    def test_a_crash_before_the_report_never_runs_the_successor_of_a_lost_task(self):
        first, second = self.pair(self.tasks.add.s(1, dies=True), self.tasks.add.s())
        with pytest.raises(WorkerLostError):
            second.get(60)
        self.assertNotIn("task", self.ok(self.call("GET", f"{self.v1}/references/{second.id}")))

    def test_a_refused_successor_fails_with_the_reason_and_calls_its_errback(self):
        refused = self.refused().on_error(self.tasks.on_error.s())
        result = chain(self.tasks.add.s(1), refused, self.tasks.add.s()).delay()
        with pytest.raises(OperationalError, match="max_unfinished"):
            result.get(60)
        self.assertEqual(result.parent.parent.get(60), 2)
        errors = wait_until("the errback has run", 60, lambda: self.lines("errors"))
        self.assertEqual(errors, ["ClusterRefused"])

    def test_a_successor_that_was_refused_for_a_moment_still_runs(self):
        # Its predecessor takes the function's only place until it has ended.
        self.assertEqual(chain(self.tasks.single.s(1), self.tasks.single.s()).delay().get(60), 3)

    def test_a_refusal_is_a_final_failure_even_if_it_cannot_be_passed_on(self):
        # The errback is refused too, and this worker cannot read the second message.
        for refused in (
            self.refused().on_error(self.refused()),
            self.refused().set(serializer="pickle"),
        ):
            _, second = self.pair(self.tasks.add.s(1), refused)
            with pytest.raises(OperationalError, match="max_unfinished"):
                second.get(60)
            helper = self.ended(self.task_of(second)["id"])
            self.assertEqual((helper["state"], helper.get("again")), ("error", None))
            self.assertIn(f"narrow[{second.id}] was not submitted", helper["message"])

    def test_cancelling_the_helper_of_a_refused_successor_revokes_the_successor(self):
        self.ok(self.call("POST", f"{self.v1}/codes/celery.aborted.chains/pause", {}))
        self.addCleanup(self.call, "POST", f"{self.v1}/codes/celery.aborted.chains/resume", {})
        first, second = self.pair(self.tasks.add.s(1), self.refused())
        self.assertEqual(first.get(60), 2)
        self.ok(self.call("POST", f"{self.v1}/tasks/{self.task_of(second)['id']}/cancel", {}))
        with pytest.raises(TaskRevokedError):
            second.get(60)

    def test_retrying_the_failed_helper_submits_the_successor_and_continues_the_chain(self):
        blocker = self.tasks.single.apply_async([0], countdown=3600)
        result = chain(self.tasks.add.s(1), self.tasks.single.s(), self.tasks.add.s()).delay()
        helper = self.ended(wait_until("the refusal", 60, lambda: self.helper_of(result.parent)))
        self.assertEqual(helper["state"], "error")
        blocker.revoke()
        self.ok(self.call("POST", f"{self.v1}/tasks/{helper['id']}/retry", {}))

        def last_result():
            return self.app.backend.get_task_meta(result.id, cache=False)["result"]

        wait_until("the chain has ended", 60, lambda: last_result() == 4)

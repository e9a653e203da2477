"""Celery's tasks on the threads of one process."""

import os

import pytest

from celery.exceptions import TaskRevokedError, TimeLimitExceeded, WorkerLostError
from testkit import wait_until
from testkit.celery import CeleryTest


@pytest.mark.slow
class Threads(CeleryTest):
    module = "celery_threads_app"
    worker_arguments = ("-P", "threads", "-c", "6")

    def setUp(self):
        super().setUp()
        self.gate = self.directory / self._testMethodName
        self.addCleanup(self.gate.touch)

    def started(self, task):
        result = task.delay(str(self.gate))
        wait_until("the task runs", 60, lambda: os.path.exists(f"{self.gate}-{result.id}"))
        return result

    def test_each_task_has_its_own_request_and_log(self):
        results = [self.started(self.tasks.hold) for _ in range(3)]
        self.gate.touch()
        for result in results:
            self.assertEqual(result.get(60), [result.id, results[0].get(60)[1]])
            log = self.log_of(self.task_of(result)["id"])
            self.assertEqual([one for one in results if one.id in log], [result])

    @pytest.mark.nightly("long-celery")
    def test_time_limits_revoke_and_exit_affect_only_their_task(self):
        other, revoked = self.started(self.tasks.hold), self.started(self.tasks.hold)
        soft, hard = self.tasks.soft.delay(), self.tasks.hard.delay()
        revoked.revoke(terminate=True)
        self.assertRaises(WorkerLostError, self.tasks.leave.delay(False).get, 60)
        self.assertRaises(TaskRevokedError, revoked.get, 60)
        self.assertEqual(soft.get(60), "cleaned up")
        self.assertRaises(TimeLimitExceeded, hard.get, 60)
        self.gate.touch()
        self.assertEqual(other.get(60)[0], other.id)

    def test_after_a_crash_only_tasks_with_acks_late_run_again(self):
        early, late = self.started(self.tasks.hold), self.started(self.tasks.hold_late)
        crashing = self.tasks.leave.delay(True)
        self.ended(self.task_of(crashing)["id"])
        self.gate.touch()
        for result in early, crashing:
            self.assertRaises(WorkerLostError, result.get, 60)
        self.assertEqual(late.get(60)[0], late.id)
        attempts = self.ended(self.task_of(late)["id"])["attempts"]
        self.assertEqual([attempt["lost"] for attempt in attempts], [True, False])

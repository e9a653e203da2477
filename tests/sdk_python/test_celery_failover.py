"""Celery's tasks, chords and ETAs while the leader and a worker are killed."""

import datetime
import importlib
import sys

import pytest

import celery
from celery.exceptions import WorkerLostError
from testkit import under_load, until_applied, wait_until
from testkit.celery import CeleryTest

MODULE = "celery_failover_app"
# Long enough that some ETAs are still ahead when the leader is killed.
ETAS_SPAN = datetime.timedelta(seconds=15)
# For waits behind the backlog.
SECONDS = 300


class Cases:
    """Runs `chords` chords of `members` tasks each, and `delayed` tasks with an ETA."""

    chords: int
    members: int
    delayed: int

    @classmethod
    def launch(cls, owner):
        return owner.start_cluster(3)

    def call(self, method, path, body=None):
        return until_applied(lambda: self.node.call(method, path, body, self.token, timeout_s=60))

    def completed(self, code):
        return self.ok(self.call("GET", f"{self.v1}/codes/{code}/stats"))["complete"]

    def test_all_tasks_have_their_results_and_each_chord_one_body(self):
        # With Celery's default grace, the dead worker's task would fail only after 10 minutes.
        options = "-c", "4", "--disconnect-grace-secs", "0"
        doomed = self.start_worker(self, self.work / "doomed.log", MODULE, *options, DOOMED="1")
        tasks = importlib.import_module(MODULE)
        # Its application is bound to this cluster.
        self.addCleanup(sys.modules.pop, MODULE)
        tasks.app.set_current()
        held = celery.chord([tasks.late.s("late"), tasks.square.s(3)])(tasks.total.s())
        unsafe = tasks.early.delay("early")
        for gate in "late", "early":
            wait_until(f"{gate} runs", 60, (self.directory / gate).exists)
        self.start_worker(self, self.work / "survivor.log", MODULE, "-c", "2")

        self.bessemer("code", "pause", "square")
        ranges = [range(first, first + self.members) for first in range(self.chords)]
        bodies = [celery.chord([*map(tasks.square.s, some)])(tasks.total.s()) for some in ranges]
        now = datetime.datetime.now(datetime.UTC)
        etas = [now + ETAS_SPAN * number / self.delayed for number in range(self.delayed)]
        delayed = celery.group([tasks.square.s(n).set(eta=eta) for n, eta in enumerate(etas)])()
        self.bessemer("code", "resume", "square")

        count = self.chords * self.members + self.delayed
        wait_until("the first results", SECONDS, lambda: self.completed("square") >= count // 20)
        doomed.kill()
        wait_until("more results", SECONDS, lambda: self.completed("square") >= count // 7)
        leader = self.leader()
        leader.kill()
        self.node = next(node for node in self.nodes if node is not leader)

        sums = [sum(number * number for number in some) for some in ranges]
        timeout_s = under_load(SECONDS)
        self.assertEqual([body.get(timeout_s) for body in [held, *bodies]], [10, *sums])
        values, starts = zip(*delayed.get(timeout_s), strict=True)
        self.assertEqual(values, tuple(number * number for number in range(self.delayed)))
        for start, eta in zip(starts, etas, strict=True):
            # The cluster's clock may differ a little from this one after an election.
            self.assertGreater(start, eta.timestamp() - 1)
        created = self.ok(self.call("GET", f"{self.v1}/tasks?code=total&per_page=100"))["tasks"]
        self.assertCountEqual([one["reference"] for one in created], map(str, [held, *bodies]))

        with self.assertRaises(WorkerLostError):
            unsafe.get(timeout=120)
        self.wait_ready([self.node])
        retry = self.ok(
            self.call("POST", f"{self.v1}/tasks/{self.task_of(unsafe)['id']}/retry", {})
        )
        self.assertEqual(self.ended(retry["id"])["state"], "complete")
        self.assertEqual(tasks.app.AsyncResult(unsafe.id).get(timeout=60), [1, 0])


@pytest.mark.slow
class Failover(Cases, CeleryTest):
    chords, members, delayed = 10, 20, 100


@pytest.mark.nightly("long-celery")
class FailoverOf2000Tasks(Cases, CeleryTest):
    chords, members, delayed = 40, 24, 1000

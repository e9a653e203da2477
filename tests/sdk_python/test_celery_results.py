"""Celery's results and canvas, with our result backend and with one that the application keeps."""

import concurrent.futures
import datetime
import decimal
import itertools
import os
import sys
from unittest import mock

import pytest

import bessemer.celery
from bessemer import _operations
from bessemer.celery import _chords, _references
from celery import Celery, chord, exceptions, group, uuid
from testkit import temporary_directory, wait_until
from testkit.celery import CeleryTest

SECONDS = 120


class Base(CeleryTest):
    module = "celery_results_app"

    @classmethod
    def setUpClass(cls):
        sys.modules.pop(cls.module, None)  # It reads the variables of this class.
        super().setUpClass()

    def outcome(self, result):
        return result.get(SECONDS, propagate=False, interval=0.05)

    def reaches(self, result, state):
        wait_until(f"the state {state}", SECONDS, lambda: result.state == state)

    def recorded(self, name):
        """The lines of a file, once no task is left that could add one."""
        wait_until(f"a line in {name}", SECONDS, lambda: self.tasks.lines(name))

        def is_idle():
            tasks = self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]
            return all("ended_at_ms" in task for task in tasks)

        wait_until("all tasks have ended", SECONDS, is_idle)
        return self.tasks.lines(name)


class Results(Base):
    def other_app(self, **settings):
        app = Celery(set_as_current=False)
        app.conf.update(settings)
        bessemer.celery.install(app)
        return app

    def test_a_success_is_the_result_of_the_task(self):
        value = {"at": datetime.datetime(2020, 1, 2), "sum": decimal.Decimal("1.10")}
        result = self.other_app().AsyncResult(self.tasks.echo.delay(value).id)
        self.assertEqual(result.get(SECONDS), value)
        self.assertEqual((result.name, result.args), (self.tasks.echo.name, [value]))
        self.assertNotIn("value", self.ok(self.call("GET", f"{self.v1}/references/{result.id}")))
        with mock.patch("time.time", return_value=result.date_done.timestamp() + 86_500):
            self.assertEqual(self.app.AsyncResult(result.id).state, "PENDING")
        result.forget()
        self.assertEqual(result.state, "PENDING")

    def test_a_failure_has_its_exception_and_traceback(self):
        result = self.tasks.decline.delay()
        with self.assertRaises(self.tasks.Declined) as raised:
            result.get(SECONDS)
        self.assertEqual(raised.exception.args, ("x", 402))
        self.assertIn("in decline", result.traceback)

    def test_stored_progress_and_failures_are_masked(self):
        result, url = self.tasks.quote.delay(gate := uuid()), "db://app:***@db"
        self.reaches(result, "PROGRESS")
        self.assertEqual(result.info, {"done": 1, "sources": [url]})
        self.tasks.path(gate).touch()
        error = self.outcome(result)
        self.assertEqual((type(error), error.args), (self.tasks.Declined, (url, 402)))
        self.assertIn(url, result.traceback)

    def test_oversized_outcomes(self):
        error = self.outcome(self.tasks.multiply.delay("x", 1 << 20))
        self.assertIn("the limit is 1048576", str(error))
        self.app.backend.mark_as_failure(name := uuid(), self.tasks.Declined("x" * (1 << 20)))
        self.assertIsInstance(self.app.AsyncResult(name).result, self.tasks.Declined)

    @pytest.mark.nightly("long-celery")
    def test_a_large_result_reaches_the_body(self):
        result = chord([self.tasks.multiply.s("x", 400_000)])(self.tasks.echo.s())
        self.assertEqual(list(map(len, result.get(SECONDS))), [400_000])

    def test_ignored_outcomes_stay_pending(self):
        for task in self.tasks.echo, self.tasks.decline:
            result = task.apply_async([1], ignore_result=True)
            self.ended(self.task_of(result)["id"])
            self.assertEqual(result.state, "PENDING")

    def test_on_message_gets_each_state(self):
        gates, seen = {"STARTED": uuid(), "PROGRESS": uuid()}, []

        def advance(meta):
            seen.append((meta["status"], meta["result"]))
            self.tasks.path(gates.get(meta["status"], "end")).touch()

        self.tasks.steps.delay(*gates.values()).get(SECONDS, on_message=advance)
        self.assertEqual(seen[0][0], "STARTED")
        self.assertEqual([seen[1], seen[-1]], [("PROGRESS", {"done": 1}), ("SUCCESS", 2)])

    def test_forget_keeps_a_result_that_is_still_to_come(self):
        result = self.tasks.steps.delay(gate := uuid())
        self.reaches(result, "STARTED")
        result.forget()
        self.assertEqual(result.state, "PENDING")
        self.tasks.path(gate).touch()
        self.assertEqual(result.get(SECONDS), 1)

    def test_waiting_for_a_replaced_task_does_not_poll(self):
        result = self.tasks.replace.delay(self.tasks.steps.s(gate := uuid()) | self.tasks.echo.s())
        self.ended(self.task_of(result)["id"])
        read = _operations.read_references
        with mock.patch.object(_operations, "read_references", wraps=read) as reads:
            self.assertRaises(exceptions.TimeoutError, result.get, 0.6, interval=0.01)
        self.assertLessEqual(reads.call_count, 3)
        self.tasks.path(gate).touch()
        self.assertEqual(result.get(SECONDS), 1)

    def test_children(self):
        found = self.tasks.spawn.delay()
        found.get(SECONDS)
        self.assertEqual([child.get(SECONDS) for child in found.children], ["child"])

    def test_saved_groups_and_then(self):
        sent, called = group(self.tasks.echo.s(n) for n in range(3))(), []
        sent.save()
        restored = self.app.GroupResult.restore(sent.id)
        restored.then(lambda result: called.append(result.id))
        self.assertEqual(restored.join_native(SECONDS), [0, 1, 2])
        self.assertEqual(called, [sent.id])
        sent.delete()
        self.assertIsNone(self.app.GroupResult.restore(sent.id))

    def test_more_results_than_fit_in_one_read(self):
        ids = [uuid() for _ in range(1001)]
        self.app.backend.mark_as_done(ids[-1], 5)
        found = self.app.backend.get_many(ids, max_iterations=1)
        self.assertEqual([(one, meta["result"]) for one, meta in found], [(ids[-1], 5)])

    def test_binary_results(self):
        settings = {"result_serializer": "pickle", "result_compression": "zlib"}
        app = self.other_app(**settings, result_accept_content=["pickle"])
        app.backend.mark_as_done(name := "a/b ü" * 100, {1, 2})
        app.backend.mark_as_failure(name, ValueError("after the success"))
        self.assertEqual(app.AsyncResult(name).get(SECONDS), {1, 2})

    def test_a_chord_waits_for_members_that_continue(self):
        tasks = self.tasks
        header = [
            tasks.retry_once.s(1),
            tasks.echo.s(1) | tasks.multiply.s(2),
            tasks.replace.s(group(tasks.echo.s(3), tasks.echo.s(4))),
        ]
        self.assertEqual(chord(header)(tasks.echo.s()).get(SECONDS), [1, 2, [3, 4]])
        self.assertCountEqual(chord([tasks.extend.s()])(tasks.echo.s()).get(SECONDS), [1, 2])

    def test_a_failure_ends_its_chain(self):
        tasks, name = self.tasks, uuid()
        chain = tasks.decline.s() | tasks.record.s(name)
        result = chain.on_error(tasks.record_error.s(name)).delay()
        self.assertIsInstance(self.outcome(result), tasks.Declined)
        self.assertEqual(self.recorded(name), ["Declined"])

    @pytest.mark.nightly("long-celery")
    def test_then_runs_in_the_background_under_gevent(self):
        script = (
            "from gevent import monkey, queue; monkey.patch_all()\n"
            "from celery_results_app import echo\n"
            "results = queue.Queue()\n"
            "echo.delay(5).then(results.put)\n"
            "print(results.get().result)"
        )
        self.assertEqual(self.execute(sys.executable, "-c", script).stdout, "5\n")


class Failures:
    """The tests for both kinds of backend."""

    def failed_chord(self, member):
        """Checks that `member` fails its chord, and returns its own result."""
        tasks, name = self.tasks, uuid()
        body = tasks.record.s(name).on_error(tasks.record_error.s(name))
        result = chord([member, tasks.echo.s(1)])(body)
        self.assertIsInstance(self.outcome(result), exceptions.ChordError)
        self.assertEqual(self.recorded(name), ["ChordError"])
        return result.parent[0]

    def test_exception(self):
        member = self.failed_chord(self.tasks.decline.s())
        self.assertIsInstance(member.result, self.tasks.Declined)

    def test_crash(self):
        member = self.failed_chord(self.tasks.crash.s())
        self.assertIsInstance(member.result, exceptions.WorkerLostError)
        self.assertEqual(self.recorded(member.id), ["WorkerLostError"])

    def test_revocation_before_publishing(self):
        member = self.tasks.echo.s(1)
        (result := member.freeze()).revoke()
        self.assertEqual(result.state, "REVOKED")
        self.failed_chord(member)
        self.assertEqual(self.recorded(result.id), ["terminated=False expired=False"])

    def test_a_chord_whose_count_has_expired_fails(self):
        self.enterContext(mock.patch.object(_chords, "lifetime", return_value=1))
        gate, name = uuid(), uuid()
        body = self.tasks.record.s(name).on_error(self.tasks.record_error.s(name))
        result = chord([self.tasks.steps.s(gate), self.tasks.steps.s(gate)])(body)
        count = _chords.name(result.parent.id)
        wait_until("the count expires", SECONDS, lambda: not _references.get(count)["version"])
        self.tasks.path(gate).touch()
        self.assertIn("result_chord_expires", str(self.outcome(result)))
        self.assertEqual(self.recorded(name), ["ChordError"])

    def rerun_last_member(self, when):
        runs, bodies = uuid(), uuid()
        body = self.tasks.record.s(bodies).set(headers={when: uuid()})
        self.assertEqual(self.outcome(chord([self.tasks.counted.s(runs)])(body)), [7])
        self.assertEqual((self.recorded(bodies), self.recorded(runs)), (["[7]"], ["run"] * 2))

    def test_a_crash_after_publishing_the_body(self):
        self.rerun_last_member("crash_after")


@pytest.mark.slow
class Aborts(Failures, Base):
    @pytest.mark.nightly("long-celery")
    def test_time_limit(self):
        name = uuid()
        result = self.tasks.hang.apply_async(link_error=self.tasks.record_error.s(name))
        self.assertRaises(exceptions.TimeLimitExceeded, result.get, SECONDS)
        self.assertEqual(self.recorded(name) + self.recorded(result.id), ["TimeLimitExceeded"] * 2)

    @pytest.mark.nightly("long-celery")
    def test_expiry(self):
        gate = uuid()
        for _ in range(2):
            self.reaches(self.tasks.steps.delay(gate), "STARTED")
        result = self.tasks.echo.apply_async([1], expires=1)
        # If it expired before it was sent, the worker discards it instead.
        if "expires_at_ms" in self.task_of(result):
            self.assertEqual(str(self.outcome(result)), "expired")
        self.tasks.path(gate).touch()
        self.assertEqual(self.recorded(result.id), ["terminated=False expired=True"])

    @pytest.mark.nightly("long-celery")
    def test_only_terminate_stops_a_running_task(self):
        result = (self.tasks.steps.s(uuid()) | self.tasks.echo.s()).delay()
        self.reaches(running := result.parent, "STARTED")
        running.revoke()
        self.assertEqual(running.state, "STARTED")
        running.revoke(terminate=True)
        self.assertRaises(exceptions.TaskRevokedError, result.get, SECONDS)
        self.assertEqual(self.recorded(running.id), ["terminated=True expired=False"])

    def test_a_crash_before_publishing_the_body(self):
        self.rerun_last_member("crash_before")

    def test_a_member_that_cannot_run_again_still_starts_the_body(self):
        body = self.tasks.record.s(name := uuid()).set(headers={"crash_before": uuid()})
        self.assertEqual(chord([self.tasks.echo.s(1)])(body).get(SECONDS), [1])
        self.assertEqual(self.recorded(name), ["[1]"])

    def start(self, task, *args):
        """A failed test must not leave the worker's processes at a closed gate."""
        result = task.delay(*args)
        self.addCleanup(self.open_gates, result)
        return result

    def open_gates(self, result):
        for step in "requeue", "rerun", "member", "last":
            self.tasks.path(f"{result.id}-{step}").touch()

    def reached(self, result, step):
        name = f"{result.id}-reached"
        wait_until(f"the step {step}", SECONDS, lambda: step in self.tasks.lines(name))

    def finish(self, result, step):
        """Lets one step of `replace_then_crash` run, and waits until its task has ended."""
        self.reached(result, step)
        code = {"requeue": "celery.aborted.results", "rerun": "rerun"}.get(step)
        query = f"{self.v1}/tasks?code={code or self.tasks.paused.name}"
        newest = self.ok(self.call("GET", query))["tasks"][0]
        self.tasks.path(f"{result.id}-{step}").touch()
        self.ended(newest["id"])

    def race(self, order, failing=""):
        """Checks the outcome of a task whose replacement and rerun proceed in this order."""
        result = self.start(self.tasks.replace_and_rerun, failing)
        self.reached(result, "requeue")
        for step in order:
            self.finish(result, step)
            if step == "member" and failing != "member":
                self.reached(result, "last")
        self.assertEqual(self.recorded(f"{result.id}-runs"), ["run"] * 2)
        bodies = self.tasks.lines(f"{result.id}-bodies")
        self.assertEqual(bodies, [] if failing == "member" else ["[1, 2]"])
        if failing:
            expected = exceptions.ChordError if failing == "member" else self.tasks.Declined
            self.assertIsInstance(result.result, expected)
        else:
            self.assertEqual((result.state, result.result), ("SUCCESS", [1, 2]))

    @pytest.mark.nightly("long-celery")
    def test_a_late_rerun_keeps_the_result_of_the_replacement(self):
        self.race(["member", "last", "requeue", "rerun"])

    @pytest.mark.nightly("long-celery")
    def test_the_progress_of_a_rerun_keeps_the_failure_of_the_replacement(self):
        self.race(["requeue", "member", "rerun"], failing="member")

    @pytest.mark.nightly("long-python")
    def test_every_order_of_a_rerun_and_a_replacement(self):
        for failing in "", "member", "last":
            steps = ["requeue", "rerun", "member"] + ["last"] * (failing != "member")
            for order in itertools.permutations(steps):
                rerun = [step for step in order if step in steps[:2]]
                if rerun + [step for step in order if step not in rerun] == steps:
                    with self.subTest(order=order, failing=failing):
                        self.race(order, failing)

    @pytest.mark.nightly("long-celery")
    def test_a_rerun_leaves_the_replacement_revocable(self):
        result = self.start(self.tasks.replace_and_rerun)
        self.reached(result, "requeue")
        self.finish(result, "member")
        self.reached(result, "last")
        last = self.task_of(result)["id"]
        self.finish(result, "requeue")
        self.finish(result, "rerun")
        self.assertEqual(self.task_of(result)["id"], last)
        result.revoke(terminate=True)
        self.assertEqual(self.recorded(result.id), ["terminated=True expired=False"])

    @pytest.mark.nightly("long-celery")
    def test_a_revoked_task_is_not_rerun_after_its_replacement(self):
        result = self.start(self.tasks.replace_and_rerun)
        self.reached(result, "requeue")
        result.revoke()
        self.open_gates(result)
        self.assertEqual(self.recorded(f"{result.id}-runs"), ["run"])
        self.assertEqual(result.state, "REVOKED")

    @pytest.mark.nightly("long-celery")
    def test_a_manual_retry_keeps_the_result_of_the_replacement(self):
        result = self.start(self.tasks.replace_and_fail)
        self.reaches(result, "FAILURE")
        crashed = self.task_of(result)["id"]
        self.open_gates(result)
        self.assertEqual(self.recorded(f"{result.id}-bodies"), ["[1, 2]"])
        self.ok(self.call("POST", f"{self.v1}/tasks/{crashed}/retry", {}))
        self.assertEqual(self.recorded(f"{result.id}-runs"), ["run"] * 2)
        self.assertEqual(self.app.AsyncResult(result.id).result, [1, 2])


@pytest.mark.nightly("long-celery")
class KeptBackend(Failures, Base):
    @classmethod
    def setUpClass(cls):
        cls.files = cls.enterClassContext(temporary_directory())
        cls.enterClassContext(mock.patch.dict(os.environ, KEPT_BACKEND=f"file://{cls.files}"))
        super().setUpClass()

    @pytest.mark.slow
    def test_results_are_stored_there(self):
        result = chord(self.tasks.echo.s(n) for n in range(3))(self.tasks.echo.s())
        self.assertEqual(self.outcome(result), [0, 1, 2])
        self.assertIn("[0, 1, 2]", (self.files / f"celery-task-meta-{result.id}").read_text())


@pytest.mark.slow
class Failover(Base):
    @classmethod
    def launch(cls, owner):
        return owner.start_cluster(3)

    def test_a_wait_for_an_unpublished_id_outlasts_the_leader(self):
        result, leader = self.app.AsyncResult(uuid()), self.leader()
        self.app.backend.store_result(result.id, None, "WAITING")
        seen = []
        with concurrent.futures.ThreadPoolExecutor() as threads:
            waiting = threads.submit(result.get, SECONDS, on_message=seen.append)
            wait_until("the wait has started", SECONDS, lambda: seen)
            leader.kill()
            body = self.tasks.counted.si(uuid()).set(ignore_result=False)
            chord([self.tasks.counted.s(uuid())], body).apply_async(task_id=result.id)
            self.assertEqual(waiting.result(), 7)

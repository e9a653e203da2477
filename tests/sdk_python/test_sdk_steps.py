"""Durable steps in the Python SDK on a cluster, deployed and on `bessemer worker`."""

import asyncio
import shutil
import sys
import uuid

import pytest

import bessemer
from frameworks_support import start
from testkit import ROOT, binary, wait_until
from worker_command_support import WorkerTest

APP = ROOT / "tests/sdk_python/durable_app.py"
SCRIPT = """import bessemer
bessemer.step("once", print, "charged")
print(bessemer.wait_signal("approved"))
"""
CELERY = """import bessemer.celery, celery
app = celery.Celery("shop")
bessemer.celery.install(app)

@app.task(name="stepping")
def stepping():
    bessemer.step("a", int)
"""


class StepTest(WorkerTest):
    config = {"runner_slots": 1, "runner_stacks": f"python={sys.executable}"}

    def setUp(self):
        super().setUp()
        shutil.copy(APP, self.work / "tasks.py")
        self.environment["XDG_CACHE_HOME"] = str(self.tmp)
        self.write_manifest()
        self.connect()

    def connect(self):
        urls = [node.url for node in self.nodes]
        self.client = bessemer.Client(urls, project=self.project, token=self.token, timeout=120)
        self.log = self.directory / uuid.uuid4().hex
        self.log.touch()

    def function(self, name):
        return bessemer.function(name).options(client=self.client)

    def begin(self, name, *args):
        return self.function(name).submit(str(self.log), *args)

    def effects(self):
        return self.log.read_text().split()

    def suspended(self, handle, name="approved"):
        def check():
            task = handle.status()
            assert "ended_at_ms" not in task, task
            return task.get("wait", {}).get("name") == name

        wait_until(f"it waits for {name}", 60, check)
        return handle

    def assert_rejected(self, code, function, *args):
        self.assertEqual(pytest.raises(bessemer.Rejected, function, *args).value.code, code)

    def assert_misuse(self, handle, text):
        with self.assertRaisesRegex(bessemer.TaskFailed, f"StepError.*{text}") as raised:
            handle.result(60)
        self.assertEqual(raised.exception.task_id, handle.id)

    def run_parents(self, count):
        handles = bessemer.submit_all(map(self.function("parent").call, range(count)))
        self.assertEqual([one.result(600) for one in handles], [[[n], [-n]] for n in range(count)])


class Everywhere:
    """One application for the class."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.owner = cls()
        cls.addClassCleanup(cls.owner.doCleanups)
        StepTest.setUp(cls.owner)
        cls.owner.install()

    def setUp(self):
        self.use_project(self.owner.project, self.owner.token)
        self.connect()

    def test_an_order_is_charged_once_until_a_fresh_retry(self):
        handle = self.suspended(self.begin("fulfil"))
        self.assertEqual(handle.signal("approved", "yes"), "yes")
        self.assertEqual(handle.result(60), [["charged", "yes"]])
        kinds = [one["kind"] for one in handle.steps()]
        self.assertEqual(kinds, ["step", "signal", "sleep", "tasks"])
        self.assertEqual(["run_ms" in one for one in handle.steps()], [True, False, False, False])
        self.assert_rejected("TaskEnded", handle.signal, "other")
        self.assertEqual(handle.retry().result(60), [["charged", "yes"]])
        self.assertEqual(self.effects(), ["charged"])
        fresh = handle.retry(fresh=True)
        fresh.signal("approved", "again")
        self.assertEqual(fresh.result(60), [["charged", "again"]])
        self.assertEqual(self.effects(), ["charged"] * 2)

    def test_concurrent_steps_are_saved_before_a_wait(self):
        handles = [self.begin("gathering") for _ in range(3)]
        for n, handle in enumerate(handles):
            self.assertEqual(len(self.suspended(handle).steps()), 4)
            asyncio.run(handle.asignal("approved", n))
        self.assertEqual([one.result(60) for one in handles], [[[n, *"abc"]] for n in range(3)])
        self.assertCountEqual(self.effects(), "abc" * 3)
        self.assertEqual(self.log_of(handles[0].id), "")

    def test_a_catch_all_neither_completes_nor_fails_the_task(self):
        for raises in False, True:
            handle = self.suspended(self.begin("catching", raises))
            handle.signal("approved", 1)
            self.assertEqual((handle.result(60), self.effects()), (1, []))
            self.assertIn("Do not catch BaseException", self.log_of(handle.id))

    def test_a_thread_without_the_context_cannot_run_a_step(self):
        self.assert_misuse(self.function("threading_without_context").submit(), "copy_context")


@pytest.mark.nightly("long-sdks")
class Deployed(Everywhere, StepTest):
    def install(self):
        self.write_manifest('[queues.orders.worker]\ncode = "holding"\n')
        self.bessemer("deploy")

    def test_parents_and_children_share_one_slot(self):
        self.run_parents(10)

    def test_a_timeout_is_final_and_a_foreign_task_is_missing(self):
        handle = self.suspended(self.function("impatient").submit(), "late")
        self.assert_rejected("WaitTimedOut", handle.signal, "early")
        other = bessemer.Client(self.node.url, project="other", token=self.create_project("other"))
        foreign = bessemer.TaskHandle(handle.id, client=other)
        self.assert_rejected("TaskMissing", foreign.signal, "late", 1)
        handle.signal("late")
        self.assertEqual(handle.result(60), ["timed out", None])

    def test_the_first_early_signal_wins_and_takes_its_name(self):
        self.bessemer("code", "pause", "gathering")
        early, clashing = self.begin("gathering"), self.begin("gathering")
        stored = [early.signal("approved", n) for n in (1, 2)]
        clashing.signal("a")
        self.bessemer("code", "resume", "gathering")
        self.assertEqual((stored, early.result(60)), ([1, 1], [[1, *"abc"]]))
        self.assert_misuse(clashing, "kind signal")

    def test_a_stale_attempt_saves_nothing(self):
        handle = self.suspended(self.begin("sharing_token"))
        path, token = f"{self.v1}/tasks/{handle.id}/steps", self.effects()[0]
        self.assertEqual(self.node.call("POST", path, {"name": "late"}, token).status, 401)
        self.assertEqual([one["name"] for one in handle.steps()], ["approved"])

    def test_a_queue_worker_has_no_steps(self):
        self.bessemer("queue", "post", "orders", str(self.log))
        path = f"{self.v1}/tasks?code=holding"
        task = wait_until("a task", 60, lambda: self.ok(self.call("GET", path))["tasks"])[0]
        self.assertRegex(self.ended(task["id"])["message"], "StepError.*queue worker")
        self.assertEqual(self.effects(), [])

    def test_a_step_and_a_signal_may_have_1_mib(self):
        handle = self.suspended(self.function("hoarding").submit(1))
        handle.signal("approved", "x" * (2**20 - 2))
        self.assertEqual(handle.result(60), [1, 2**20 - 2])

    def test_a_journal_has_pages_and_a_size_limit(self):
        handle = self.suspended(self.function("hoarding").submit(20))
        handle.signal("approved", "yes")
        self.assertEqual((handle.result(60), len(handle.steps())), ([20, 3], 21))
        self.assert_misuse(self.function("hoarding").submit(40), "Cannot save '3[12]'")


@pytest.mark.nightly("long-sdks")
class DeployedConcurrently(Everywhere, StepTest):
    def install(self):
        self.write_manifest("[defaults]\ninstance_concurrency = 4\n")
        self.bessemer("deploy")


@pytest.mark.slow
class OnWorker(Everywhere, StepTest):
    def install(self):
        self.worker = self.start("--threads=4", f"--python={sys.executable}").ready()

    def test_it_prints_a_suspension(self):
        handle = self.begin("gathering")
        output = self.owner.worker.prints(f"{handle.id} suspended in ").output()
        self.assertRegex(output, rf"{handle.id} suspended in \d+ ms: approved")
        self.assertTrue(handle.cancel())

    def test_a_retried_parent_waits_until_its_cancelled_child_has_stopped(self):
        handle = self.suspended(self.begin("guardian"), "children")
        wait_until("the child runs", 60, lambda: "child" in self.effects())
        self.assertTrue(handle.cancel())
        again = handle.retry()
        wait_until("the parent runs again", 60, lambda: self.effects().count("parent") == 2)
        pytest.raises(bessemer.ResultTimeout, again.result, 0.5)
        self.log.with_suffix(".gate").touch()
        self.assertEqual(again.result(60), ["done"])


@pytest.mark.nightly("long-sdks")
class Lifecycle(StepTest):
    def test_a_step_that_a_watched_deploy_renames_runs_again(self):
        output, command = self.tmp / "watch.log", [binary(), "deploy", "--watch"]
        start(self, output, "watching for changes", command, self.environment, cwd=self.work)
        handle = self.suspended(self.begin("fulfil"))
        task = handle.status()["id"]
        wait_until("the wait", 60, lambda: f"{task} suspended: approved" in output.read_text())
        (self.tmp / "new.py").write_text(APP.read_text().replace('"charge"', '"pay"'))
        (self.tmp / "new.py").replace(self.work / "tasks.py")
        wait_until("the deploy", 60, lambda: self.code("fulfil")["revision"] == 2)
        handle.signal("approved")
        wait_until("the end", 60, lambda: f"{task} complete" in output.read_text())
        self.assertEqual(self.effects(), ["charged"] * 2)
        self.assertEqual(output.read_text().count("suspended: approved"), 1)

    def test_a_script_exits_at_a_wait(self):
        (self.work / "script.py").write_text(SCRIPT)
        path = f"--env=PYTHONPATH={self.environment['PYTHONPATH']}"
        self.bessemer("code", "upload", "script", "script.py", path)
        handle = self.suspended(self.function("script").submit())
        handle.signal("approved", "yes")
        self.assertEqual(self.log_of(handle.id), "charged\nyes\n")

    def test_a_celery_task_has_no_steps(self):
        (self.work / "bessemer.app.toml").unlink()
        (self.work / "tasks.py").write_text(CELERY)
        worker = self.start("--celery=tasks", f"--python={sys.executable}").ready()
        self.submit("stepping")
        worker.prints("a Celery task or a hook")


@pytest.mark.slow
class Failover(StepTest):
    @classmethod
    def launch(cls, owner):
        return owner.start_cluster(3)

    def test_a_step_is_saved_across_an_election(self):
        self.start(BESSEMER_URL=",".join(node.url for node in self.nodes)).ready()
        handle = self.begin("holding")
        wait_until("the second step", 60, lambda: len(self.effects()) >= 2)
        self.leader().kill()
        self.log.with_suffix(".gate").touch()
        # It has no retry. A slow election can cost the lease, and the step then reuses its key.
        attempts = handle.result(120)
        charged, *keys = self.effects()
        self.assertEqual((charged, len(set(keys))), ("charged", 1))
        self.assertLessEqual(len(keys), attempts)


@pytest.mark.nightly("long-python")
class ManyParents(StepTest):
    def test_1000_parents_finish_on_one_slot(self):
        self.bessemer("deploy")
        self.run_parents(1000)

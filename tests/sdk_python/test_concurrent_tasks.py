"""Many tasks in one process: threads, asyncio and Node, deployed and on `bessemer worker`."""

import json
import pathlib
import shutil
import sys
import uuid

import pytest

from testkit import ROOT, wait_until
from worker_command_support import WorkerTest

HERE = pathlib.Path(__file__).parent
MANIFEST = 'name = "shop"\n[package]\nmodules = ["{}"]\n[functions.job.env]\nCOLOR = "red"\n'


class ConcurrentTest(WorkerTest):
    """One application for the class, on a worker with one process unless it is deployed."""

    module = ""
    is_deployed = False

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.owner = owner = cls()
        cls.addClassCleanup(owner.doCleanups)
        WorkerTest.setUp(owner)
        shutil.copytree(HERE / "concurrent_app", owner.work, dirs_exist_ok=True)
        owner.install()

    def install(self):
        (self.work / "bessemer.app.toml").write_text(MANIFEST.format(self.module))
        if self.module.endswith(".mjs"):
            shutil.copytree(ROOT / "sdk/node", self.work / "node_modules/bessemer")
        if self.is_deployed:
            self.bessemer("deploy", env={"XDG_CACHE_HOME": str(self.tmp)})
        else:
            self.start("--threads=8").prints("1 process of 8 threads")

    def setUp(self):
        self.use_project(self.owner.project, self.owner.token)
        self.gate = self.directory / uuid.uuid4().hex
        self.addCleanup(self.gate.touch)

    def submit(self, code, *args, **fields):
        tasks = [{"code": code, "payload": json.dumps({"args": args}), **fields}]
        return self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"][0]

    def job(self, action="wait", **fields):
        return self.submit("job", action, str(self.gate), **fields)

    def pid(self, task):
        """Waits until it runs."""
        file = pathlib.Path(f"{self.gate}-{task}")
        return int(wait_until("the task runs", 60, lambda: file.exists() and file.read_text()))

    def started(self, action="wait", **fields):
        self.pid(task := self.job(action, **fields))
        return task

    def task(self, task):
        return self.ok(self.call("GET", f"{self.v1}/tasks/{task}"))

    def losses(self, task):
        return [attempt["lost"] for attempt in self.ended(task)["attempts"]]

    def assert_undisturbed(self, task):
        self.gate.touch()
        self.assertEqual((self.ended(task)["state"], self.losses(task)), ("complete", [False]))

    def assert_cancels(self, action):
        other, task = self.started(), self.started(action)
        self.bessemer("task", "cancel", task)
        self.assertEqual(self.ended(task)["state"], "cancelled")
        wait_until("it stops", 60, lambda: "cleaned up" in self.output("task", "logs", task))
        self.assert_undisturbed(other)

    def assert_ends_only_with_its_process(self, action):
        task = self.started(action, timeout_ms=3000)
        self.assertEqual(self.ended(task)["state"], "timed_out")
        self.assertFalse(pathlib.Path(f"/proc/{self.pid(task)}/cwd").exists())
        self.assert_undisturbed(self.job())


class Everywhere:
    def test_tasks_share_a_process_but_not_their_token_log_or_result(self):
        tasks = [self.started() for _ in range(3)]
        self.gate.touch()
        tokens = set()
        for task in tasks:
            log = f"^printed {task} \\*\\*\\*\n.*logged {task}\ncleaned up\n$"
            self.assertRegex(self.log_of(task), log)
            facts = self.result(task)
            tokens.add(facts.pop("token"))
            shared = {"pid": self.pid(tasks[0]), "exported": None, "color": "red", "starts": 1}
            self.assertEqual(facts, {"id": task, **shared})
        self.assertEqual(len(tokens), 3)

    @pytest.mark.slow
    def test_a_cancellation_interrupts_only_its_task(self):
        self.assert_cancels("sleep")

    @pytest.mark.slow
    def test_after_a_crash_each_task_runs_again_alone(self):
        other = self.started()
        crashing = self.job("crash")
        wait_until("the loss", 60, lambda: self.task(other)["attempts"][0]["lost"])
        self.gate.touch()
        self.assertEqual(self.result(other)["exported"], other)
        self.assertEqual(self.ended(crashing)["state"], "error")
        self.assertEqual([self.losses(other), self.losses(crashing)], [[True, False]] * 2)


class OnWorker(Everywhere):
    def test_output_to_a_descriptor_is_marked_as_the_instances(self):
        task, line = self.started("raw"), "[instance] unattributed\n"
        wait_until("the line", 60, lambda: line in self.output("task", "logs", task))
        self.assert_undisturbed(task)

    def test_a_process_alternates_between_shared_tasks_and_one_alone(self):
        self.gate.touch()
        before = self.result(self.job())
        alone = self.result(self.submit("alone"))
        after = self.result(self.job())
        self.assertEqual((alone["exported"], alone.get("color")), (alone["id"], None))
        self.assertEqual((after["exported"], after["pid"]), (None, before["pid"]))

    @pytest.mark.slow
    def test_a_soft_timeout_is_raised_in_its_task(self):
        for task in [self.submit("soft", action) for action in ("sleep", "spin")]:
            self.assertIn("ran longer than its soft", self.result(task))

    @pytest.mark.slow
    def test_a_timeout_interrupts_only_its_task(self):
        other = self.started()
        task = self.job("sleep", timeout_ms=1000)
        self.assertEqual(self.ended(task)["state"], "timed_out")
        self.assertIn("[bessemer] The task timed out", self.output("task", "logs", task))
        self.assert_undisturbed(other)

    @pytest.mark.nightly("long-python")
    def test_a_task_that_does_not_stop_ends_with_its_process(self):
        self.assert_ends_only_with_its_process("block")


class Bursts:
    def test_short_tasks_are_answered_while_one_that_arrived_with_them_waits(self):
        # The first burst starts threads, and the later ones find them idle.
        for burst in range(3):
            gate = pathlib.Path(f"{self.gate}-{burst}")
            self.addCleanup(gate.touch)
            calls = enumerate([None, None, None, str(gate)])
            tasks = [{"code": "echo", "payload": json.dumps({"args": args})} for args in calls]
            *short, last = self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"]
            self.assertEqual([self.result(task) for task in short], [0, 1, 2])
            gate.touch()
            self.assertEqual(self.result(last), 3)


class Threads(Bursts, OnWorker, ConcurrentTest):
    module = "threaded"

    @pytest.mark.nightly("long-sdks")
    def test_limits_count_tasks_and_demand_counts_slots(self):
        tasks = [self.started(key="a"), self.started(key="a")]
        limited = self.job(key="a")
        tasks += [self.started(key=str(key)) for key in range(6)]
        self.assertEqual(self.output("pool", "demand", "default", "--workers"), "1\n")
        ninth = self.job()
        self.assertEqual([self.task(one)["state"] for one in (limited, ninth)], ["waiting"] * 2)
        for task in *tasks, limited, ninth:
            self.assert_undisturbed(task)

    @pytest.mark.nightly("long-sdks")
    def test_explain_says_why_free_threads_do_not_take_a_task(self):
        other, alone = self.started(), self.submit("alone")
        hint = "free threads take only tasks that can share a process"
        wait_until("the hint", 60, lambda: hint in self.output("task", "explain", alone))
        self.assert_undisturbed(other)
        self.assert_undisturbed(alone)

    def test_a_busy_thread_is_interrupted(self):
        self.assert_cancels("spin")

    @pytest.mark.nightly("long-sdks")
    def test_sys_exit_fails_only_its_task(self):
        other = self.started()
        self.assertIn("SystemExit: 3", self.ended(self.job("exit"))["message"])
        self.assert_undisturbed(other)

    @pytest.mark.nightly("long-sdks")
    def test_a_task_has_not_stopped_while_its_child_process_runs(self):
        self.assert_ends_only_with_its_process("child")

    @pytest.mark.nightly("long-sdks")
    def test_too_many_threads_are_refused(self):
        arguments = "worker", "-c5", "--threads=1000"
        refused = self.owner.bessemer(*arguments, token=self.owner.worker_token, status=2)
        self.assertIn("4000 in all, not 5 x 1000", refused.stderr)


@pytest.mark.nightly("long-sdks")
class ThreadLimit(ConcurrentTest):
    module = "threaded"

    def test_a_task_waits_for_a_free_thread_if_none_can_start(self):
        first, task = self.started("exhaust"), self.job()
        wait_until("its start", 60, lambda: self.task(task)["state"] != "waiting")
        line = "Cannot start a thread"
        wait_until("the line", 60, lambda: line in self.output("task", "logs", task))
        self.assert_undisturbed(first)
        self.assert_undisturbed(task)


@pytest.mark.nightly("long-sdks")
class Asyncio(OnWorker, ConcurrentTest):
    module = "awaiting"


@pytest.mark.nightly("long-sdks")
class Node(Bursts, OnWorker, ConcurrentTest):
    module = "jobs.mjs"

    def test_an_uncaught_error_fails_its_task_and_replaces_the_process_after_the_others(self):
        other = self.started()
        self.assertIn("RangeError: forgotten", self.ended(self.job("uncaught"))["message"])
        self.assert_undisturbed(other)
        self.assertNotEqual(self.result(self.job())["pid"], self.pid(other))


@pytest.mark.nightly("long-sdks")
class DeployedThreads(Everywhere, ConcurrentTest):
    module, is_deployed = "threaded", True


@pytest.mark.nightly("long-python")
class DeployedAsyncio(Everywhere, ConcurrentTest):
    module, is_deployed = "awaiting", True


@pytest.mark.nightly("long-python")
class DeployedNode(Everywhere, ConcurrentTest):
    module, is_deployed = "jobs.mjs", True


@pytest.mark.nightly("long-sdks")
class Integrations(ConcurrentTest):
    def install(self):
        shutil.copy(HERE / "frameworks_app/observed.py", self.work)
        self.start("integrated", "--threads=2", "--python", sys.executable).ready()

    def test_each_task_has_its_own_scopes_trace_and_connection(self):
        for code in "threaded", "awaiting":
            names = [uuid.uuid4().hex for _ in range(2)]
            tasks = [self.submit(code, one, traceparent=f"00-{one}-{'1' * 16}-01") for one in names]
            for name, task in zip(names, tasks, strict=True):
                self.assertEqual(self.ended(task)["message"], f"ValueError: {name}")
                self.assertEqual(self.result(self.submit("seen", name)), [name, name, name, True])

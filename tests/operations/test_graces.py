"""The graces of a dead worker or runner: what names them, and what ends them early."""

import json
from typing import Any

import pytest

from testkit import wait_until
from worker_command_support import Worker, WorkerTest

TASKS = """
import os, time
import bessemer

@bessemer.task(limit="crm")
def hold():
    print("holding")
    while not os.path.exists("gate"):
        time.sleep(0.05)

@bessemer.task(limit="crm")
def other():
    return "ran"
"""


class GraceTest(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        (self.work / "tasks.py").write_text(TASKS)
        self.bessemer("limit", "set", "crm", "--max-concurrency", "1")

    def task(self, task: str) -> dict[str, Any]:
        return self.ok(self.call("GET", f"{self.v1}/tasks/{task}"))

    def wait_running(self, task: str) -> None:
        wait_until("its start is recorded", 60, lambda: self.task(task)["state"] == "running")

    def kill_busy_worker(self) -> tuple[str, str]:
        """Returns the worker's name, and its task."""
        worker = self.start("tasks").ready()
        task = self.submit("hold")
        self.wait_running(task)
        worker.prints("holding").process.kill()
        wait_until("its processes end", 60, lambda: not self.processes())
        return name_of(worker), task

    def lost_items(self) -> list[dict[str, Any]]:
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return [item for item in items if item["kind"] == "worker_lost"]


def name_of(worker: Worker) -> str:
    return worker.output().partition(" is ready: ")[0].split()[-1]


class Restart(GraceTest):
    def test_a_worker_on_the_same_machine_ends_the_graces_of_a_killed_one_only(self) -> None:
        name, task = self.kill_busy_worker()
        self.assertNotEqual(name_of(self.start("tasks", "--pools", "spare").ready()), name)
        (self.work / "gate").touch()
        self.assertEqual(name_of(self.start("tasks").ready()), name)
        first, second = self.ended(task)["attempts"]
        self.assertIn("restarted", first["lost_reason"])
        self.assertFalse(second["lost"])
        self.assertNotEqual(name_of(self.start("tasks").ready()), name)


@pytest.mark.slow
class DeadMachine(GraceTest):
    def test_a_lost_worker_is_named_and_an_operator_frees_its_limit(self) -> None:
        name, held = self.kill_busy_worker()
        (self.work / "elsewhere").mkdir()
        living = self.start("tasks", TMPDIR=str(self.work / "elsewhere")).ready()
        waiting = self.submit("other")
        self.bessemer("task", "cancel", held)
        (item,) = wait_until("attention names it", 60, self.lost_items)
        self.assertEqual((item["subject"], item["count"], item["task"]), (name, 1, held))
        self.assertIn(f"worker {name} is lost", self.output("task", "explain", held))
        hint = self.output("task", "explain", waiting)
        self.assertIn(f"task {held} counts towards it on the lost worker {name}", hint)

        end = "runner", "end-graces", "--worker"
        self.assertIn("still holds a lease", self.run_cli(*end, name_of(living)).stderr)
        self.assertIn("not known", self.run_cli(*end, "misspelled").stderr)
        self.assertEqual(self.task(waiting)["state"], "waiting")
        for count in 1, 0:
            self.assertEqual(json.loads(self.output(*end, name, "--json"))["tasks"], count)
        self.assertEqual((self.ended(held)["state"], self.result(waiting)), ("cancelled", "ran"))
        self.assertEqual(self.lost_items(), [])

    @pytest.mark.nightly("long-python")
    def test_a_grace_does_not_outlast_the_timeout_and_the_kill_time(self) -> None:
        options = 'limit="crm", timeout="10s", disconnect_grace="1h"'
        (self.work / "tasks.py").write_text(TASKS.replace('limit="crm"', options, 1))
        self.kill_busy_worker()
        (self.work / "gate").touch()
        (self.work / "elsewhere").mkdir()
        self.start("tasks", TMPDIR=str(self.work / "elsewhere")).ready()
        self.assertEqual(self.result(self.submit("other")), "ran")

    @pytest.mark.nightly("long-operations")
    def test_an_operator_ends_the_graces_of_a_lost_runner(self) -> None:
        token = self.work / "token"
        token.touch(0o600)
        token.write_text(self.cli("pool", "token", "far", status=0).stdout)
        flags = {"nodes": self.node.url, "token_file": token, "pools": "far", "name": "far-1"}
        runner = self.spawn_runner(**flags, dir=self.work / "runner")
        self.put_code("nap", "exec sleep 20", pool="far")
        task = self.submit("nap")
        self.wait_running(task)
        runner.kill()
        (item,) = wait_until("attention names it", 60, self.lost_items)
        self.assertEqual((item["subject"], self.task(task)["state"]), ("far-1", "running"))
        self.cli("runner", "end-graces", "far-1", status=0)
        self.assertEqual(self.task(task)["state"], "waiting")

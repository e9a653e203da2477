"""What the tasks of one Node process share, and how that process stops."""

import json
import shutil
from typing import Any

import pytest

from testkit import ROOT
from worker_command_support import Worker, WorkerTest

SDK = ROOT / "sdk/node"
MAIN = 'import { serve } from "bessemer"; import * as all from "./tasks.mjs"; await serve(all);'


class ProcessTest(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.use_node()
        shutil.copy(SDK / "test/shared/tasks.mjs", self.work)
        (self.work / "main.mjs").write_text(MAIN)

    def run_task(self, code: str, *args: object) -> Any:
        return self.result(self.submit(code, *args))

    def steps(self, task: str) -> list[str]:
        found = self.ok(self.call("GET", f"{self.v1}/tasks/{task}/steps"))
        return [step["name"] for step in found.get("steps", [])]

    def time_out(self, code: str, *args: object) -> str:
        tasks = [{"code": code, "payload": json.dumps({"args": args}), "timeout_ms": 1000}]
        task = self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"][0]
        self.assertEqual(self.ended(task)["state"], "timed_out")
        return self.output("task", "logs", task)

    def check_shared_connection(self) -> None:
        for number in (1, 2):
            self.assertEqual(self.result(self.run_task("submits", number)), number)
        task = self.submit("saves")
        self.assertEqual((self.result(task), self.steps(task)), (task, ["saved"]))

    def check_alone(self) -> None:
        self.check_shared_connection()
        self.assertEqual(self.ended(self.submit("abandons"))["state"], "error")
        task = self.submit("resumes")
        self.assertIn("The step does not run. stray is called", self.log_of(task))
        self.assertEqual(self.steps(task), ["own"])

    def check_concurrent(self, worker: Worker) -> None:
        tasks = {name: self.submit("logs", name) for name in ("first", "second")}
        for name, task in tasks.items():
            self.assertEqual(self.log_of(task), f"{name}\n")
        for number in (1, 2):
            self.assertEqual(self.result(self.run_task("submits", number)), number)
        self.assertIn("step functions from current()", self.ended(self.submit("saves"))["message"])
        self.run_task("batches")
        (self.work / "flush").touch()
        worker.prints("child ", times=3)


@pytest.mark.nightly("long-sdks")
class Loader(ProcessTest):
    @pytest.mark.quick
    def test_a_callback_acts_for_the_task_that_runs_alone(self) -> None:
        self.start("tasks.mjs").ready()
        self.check_alone()

    def test_concurrent_tasks_have_their_own_logs_and_share_the_workers_token(self) -> None:
        self.check_concurrent(self.start("tasks.mjs", "--threads=4").ready())

    def test_a_request_outlasts_its_task(self) -> None:
        worker = self.start("tasks.mjs").ready()
        self.run_task("batches")
        (self.work / "flush").touch()
        worker.prints("child ")
        self.run_task("hurries")
        self.assertEqual(self.run_task("hurried"), 200)

    def test_a_task_that_runs_alone_cleans_up_before_its_process_stops(self) -> None:
        worker = self.start("tasks.mjs").ready()
        task = self.submit("waits", 0)
        worker.prints("] waiting")
        self.bessemer("task", "cancel", task)
        worker.prints("cleaned up: The task was cancelled")
        self.assertEqual(self.ended(task)["state"], "cancelled")
        self.assertIn("cleaned up: The task timed out\n", self.time_out("waits", 0))
        self.assertIn("timed out\ngot SIGTERM\n", self.time_out("listens"))
        self.assertNotIn("cleaned up", self.time_out("waits", 20_000))

    def test_the_worker_says_why_an_idle_process_has_ended(self) -> None:
        for threads in (1, 4):
            worker = self.start("tasks.mjs", f"--threads={threads}").ready()
            for file, cause in [("throw", "an uncaught error"), ("exit", "exit code 3")]:
                self.run_task("breaks", file)
                (self.work / file).touch()
                worker.prints(f"has ended between tasks ({cause})")
                (self.work / file).unlink()
            self.assertIn("Error: the pool is broken", worker.output())
            self.assertEqual(worker.stop(), 0)
            self.assertEqual(worker.output().count("has ended between"), 2)


@pytest.mark.nightly("long-sdks")
class Serve(ProcessTest):
    def test_a_callback_acts_for_the_task_that_runs_alone(self) -> None:
        self.start("--", "node", "main.mjs").ready()
        self.check_alone()

    def test_concurrent_tasks_have_their_own_logs_and_share_the_workers_token(self) -> None:
        self.check_concurrent(self.start("--threads=4", "--", "node", "main.mjs").ready())


@pytest.mark.nightly("long-sdks")
class Deployed(ProcessTest):
    config = {"runner_slots": 1}

    def test_shared_connections_cleanup_and_nested_exports(self) -> None:
        (self.work / "jobs.mjs").write_text(
            'import { task } from "bessemer";\n'
            'export const jobs = { twice: task("twice", (n) => 2 * n) };\n'
            'export const list = [task("listed", () => "listed")];\n'
        )
        (self.work / "types.mjs").touch()
        (self.work / "bessemer.app.toml").write_text(
            'name = "shop"\n[package]\nmodules = ["tasks.mjs", "jobs.mjs", "types.mjs"]\n'
        )
        (self.work / "tracing.cjs").write_text('console.log("tracing")')
        self.bessemer("deploy", env={"NODE_OPTIONS": f"--require {self.work}/tracing.cjs"})
        self.assertEqual([self.run_task("twice", 2), self.run_task("listed")], [4, "listed"])
        self.check_shared_connection()
        self.assertIn("cleaned up: The task timed out\n", self.time_out("waits", 0))

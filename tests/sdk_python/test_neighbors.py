"""A job's crash or output stays with that job, in each SDK, on workers and on runners."""

import json
import pathlib
import shutil
import sys
from typing import Any

import pytest

from test_rust_serve import example
from testkit import ROOT, wait_until
from worker_command_support import WorkerTest

APP = pathlib.Path(__file__).parent / "neighbors_app"


class Neighbors:
    """Mixed into a `WorkerTest`. Each test gets one process of the application."""

    module = "jobs"
    # The arguments of `bessemer worker`, or None to deploy the application.
    arguments: tuple[str, ...] | None = ()

    def setUp(self) -> None:
        super().setUp()
        self.marks, self.gate = self.tmp / "marks", self.tmp / "gate"
        self.marks.touch()
        self.addCleanup(self.gate.touch)
        self.launch_application()

    def launch_application(self) -> None:
        shutil.copytree(APP, self.work, dirs_exist_ok=True)
        manifest = f'name = "shop"\n[package]\nmodules = ["{self.module}"]\n'
        (self.work / "bessemer.app.toml").write_text(manifest)
        if self.module.endswith(".mjs"):
            shutil.copytree(ROOT / "sdk/node", self.work / "node_modules/bessemer")
        if self.arguments is None:
            self.bessemer("deploy", env={"XDG_CACHE_HOME": str(self.tmp)})
        else:
            self.start(*self.arguments).ready()

    def submit_once(self, names: list[str]) -> list[str]:
        payloads = [json.dumps({"args": [str(self.marks), name]}) for name in names]
        tasks = [{"code": "once", "payload": payload} for payload in payloads]
        return self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"]

    def task(self, task: str) -> dict[str, Any]:
        return self.ok(self.call("GET", f"{self.v1}/tasks/{task}"))

    def assert_each_ran_once(self, names: list[str], tasks: list[str]) -> None:
        self.assertEqual([self.ended(task)["state"] for task in tasks], ["complete"] * len(names))
        self.assertCountEqual(self.marks.read_text().split(), names)

    def test_a_crash_in_a_burst_fails_no_job_that_had_finished_or_had_not_begun(self) -> None:
        # It loads the function and starts a thread, which would make the first job a long one.
        self.log_of(*self.submit_once([""]))
        names = list(map(str, range(30)))
        tasks = self.submit_once([*names[:20], "crash", *names[20:]])
        self.assertIn("at_most_once is set", self.ended(tasks.pop(20))["message"])
        self.assert_each_ran_once(names, tasks)

    def test_jobs_that_wait_for_a_hanging_process_move_to_the_next_one(self) -> None:
        frozen = self.tmp / "frozen"
        wait = f"while [ -e {frozen} -a ! -e {self.gate} ]; do sleep 0.02; done"
        self.submit_once([f"kill -STOP $PPID; touch {frozen}; {wait}; kill -9 $PPID"])
        wait_until("the process hangs", 60, frozen.exists)
        tasks = self.submit_once(names := list("abcde"))
        wait_until("the starts", 60, lambda: {self.task(t)["state"] for t in tasks} == {"running"})
        self.gate.touch()
        self.assert_each_ran_once(names, tasks)
        self.assertEqual([len(self.task(task)["attempts"]) for task in tasks], [1] * 5)

    def assert_keeps_its_lines(self, function: str) -> None:
        """Runs a quiet job while more than 2 MB of noise are printed, at 300 KB for each mark."""
        count = f"$(wc -c < {self.marks})"
        script = f"end=$(({count} + 8)); until [ {count} -gt $end ]; do sleep 0.02; done"
        lines = self.log_of(self.submit(function, script)).splitlines()
        self.assertIn("[instance] noise", lines)
        own = [line for line in lines if not line.startswith(("[instance] ", "[bessemer] "))]
        # What the process wrote between two tasks has a heading instead of marks.
        self.assertEqual([line for line in own if line not in "noise"], ["first", "last"])

    def test_a_job_keeps_its_lines_while_the_program_of_an_earlier_one_prints(self) -> None:
        self.assertEqual(self.log_of(self.submit("alone", "echo own")), "first\nown\nlast\n")
        # It prints nothing until a later job has begun.
        begun = self.tmp / "begun"
        loop = f"while yes noise | head -c 300000 && echo >> {self.marks}; do sleep 0.02; done"
        program = f"until [ -e {begun} ]; do sleep 0.02; done; {loop}"
        self.log_of(self.submit("alone", f"timeout 60 sh -c '{program}' &"))
        script = f"touch {begun}; until [ $(wc -c < {self.marks}) -gt 8 ]; do sleep 0.02; done"
        self.assertRegex(self.log_of(self.submit("alone", script)), r"(?ms)\Afirst$.*^last$")
        self.assert_keeps_its_lines("alone")
        if self.arguments is not None:
            self.assert_keeps_its_lines("shared")


class Background:
    def test_a_job_keeps_its_lines_while_a_thread_or_timer_of_an_earlier_one_prints(self) -> None:
        self.log_of(self.submit("chatter", str(self.marks)))
        end = self.marks.stat().st_size + 2
        wait_until("output between tasks", 60, lambda: self.marks.stat().st_size > end)
        self.assert_keeps_its_lines("alone")


@pytest.mark.slow
class Python(Neighbors, Background, WorkerTest):
    pass


@pytest.mark.nightly("long-sdks")
class PythonCommand(Neighbors, Background, WorkerTest):
    arguments = ("--", sys.executable, "main.py")


@pytest.mark.nightly("long-python")
class PythonPreloaded(Neighbors, Background, WorkerTest):
    arguments = ("--preload",)


@pytest.mark.nightly("long-sdks")
class Node(Neighbors, Background, WorkerTest):
    module = "jobs.mjs"


@pytest.mark.nightly("long-sdks")
@pytest.mark.rust_examples
class Rust(Neighbors, WorkerTest):
    def launch_application(self) -> None:
        self.start("--app", "shop", "--", str(example("test_app")), "neighbors").ready()


@pytest.mark.nightly("long-sdks")
class DeployedPython(Neighbors, Background, WorkerTest):
    arguments = None


@pytest.mark.nightly("long-python")
class DeployedNode(Neighbors, Background, WorkerTest):
    module, arguments = "jobs.mjs", None

"""Short tasks that a real worker gets before it has a free process or thread."""

import json

import pytest

from testkit import free_ports, wait_until
from testkit.http import fetch
from worker_command_support import WorkerTest

PYTHON = """
import os, time
import bessemer

@bessemer.task
def step(name, gate=None):
    with open("started", "a") as file:
        file.write(f"{name} {bessemer.current().attempt}\\n")
    while gate and not os.path.exists(gate):
        time.sleep(0.01)
"""


@pytest.mark.nightly("long-workers")
class AssigningAhead(WorkerTest):
    def submit_all(self, calls):
        tasks = [{"code_name": "step", "payload": json.dumps({"args": args})} for args in calls]
        created = self.ok(self.call("POST", f"{self.v2}/tasks", {"tasks": tasks}))["tasks"]
        return [task["id"] for task in created]

    def started(self):
        return (self.work / "started").read_text().splitlines()

    def check(self, threads):
        """Blocks every thread after short tasks, until a task behind them has come back."""
        (self.work / "tasks.py").write_text(PYTHON)
        (self.work / "started").touch()
        port = free_ports(1)
        self.start("tasks", f"--threads={threads}", f"--ops-listen=127.0.0.1:{port}").ready()
        expected = []

        def returned():
            lines = fetch(f"http://127.0.0.1:{port}", "GET", "/metrics").body.decode().splitlines()
            [line] = [it for it in lines if it.startswith("bessemer_runner_tasks_returned_total")]
            return int(line.split()[1])

        def run_round():
            # On a busy machine, the tasks may not be short enough in the first round.
            gate, before = f"gate-{len(expected)}", returned()
            gates = [None] * 80 + [gate] * threads + [None] * 3
            names = range(len(expected), len(expected) + len(gates))
            tasks = self.submit_all(list(zip(names, gates, strict=True)))
            expected.extend(f"{name} 1" for name in names)
            wait_until("the threads block", 60, lambda: len(self.started()) == len(expected) - 3)
            for task in tasks[-3:]:
                wait_until("a task goes back", 60, lambda task=task: self.is_waiting(task))
            has_returned = returned() > before
            (self.work / gate).touch()
            wait_until("all start", 60, lambda: len(self.started()) == len(expected))
            self.ended(tasks[-1])
            return has_returned

        wait_until("a task is assigned ahead and returned", 120, run_round)
        return expected

    def is_waiting(self, task):
        found = self.ok(self.call("GET", f"{self.v1}/tasks/{task}"))
        return found["state"] == "waiting" and not found.get("attempts")

    def test_one_process_keeps_the_order_and_a_return_uses_no_attempt(self):
        self.assertEqual(self.check(threads=1), self.started())

    def test_threads_run_each_task_once(self):
        self.assertCountEqual(self.check(threads=3), self.started())

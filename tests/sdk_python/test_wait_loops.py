"""A loop of waits for children: each replay costs a fixed number of requests."""

import sys
from typing import Any

import bessemer
from worker_command_support import WorkerTest

WAITS = 12
PYTHON = """
import time, bessemer

@bessemer.task(retries=0)
def child(index):
    if index % 2:
        raise ValueError(f"odd {index}")
    return index

@bessemer.task
def loop(count):
    outcomes = []
    for index in range(count):
        (one,) = bessemer.wait_tasks(f"wait-{index}", [child.call(index)], return_exceptions=True)
        is_failure = isinstance(one, bessemer.TaskFailed)
        outcomes.append([one.error_type, f"odd {index}" in one.traceback] if is_failure else one)
    return outcomes

@bessemer.task
def nap():
    time.sleep(0.03)

@bessemer.task
def held():
    attempt = bessemer.current().attempt
    for index in range(200):
        before = bessemer.step(f"attempt-{index}", lambda: attempt)
        bessemer.wait_tasks(f"wait-{index}", [nap.call()])
        if before == attempt and index > 5:
            return True
    return False
"""
NODE = """
import { TaskFailed, task, waitTasks } from "bessemer";

export const child = task("child", { retries: 0 }, (index) => {
  if (index % 2) throw new RangeError(`odd ${index}`);
  return index;
});
export const loop = task("loop", async (count) => {
  const outcomes = [];
  for (let index = 0; index < count; index++) {
    const [one] = await waitTasks(`wait-${index}`, [child.prepare(index)], { returnErrors: true });
    const isFailure = one instanceof TaskFailed;
    outcomes.push(isFailure ? [one.errorType, one.traceback.includes(`odd ${index}`)] : one);
  }
  return outcomes;
});
"""
READS = ("list_steps", "get_task", "get_task_result", "get_task_group", "list_task_group_members")


class WaitLoops(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.environment["PATH"] = f"{sys.executable.rpartition('/')[0]}:{self.environment['PATH']}"
        (self.work / "tasks.py").write_text(PYTHON)

    def invoke(self, name: str, *args: object) -> Any:
        client = bessemer.Client(self.node.url, project=self.project, token=self.token)
        return bessemer.function(name).options(client=client).call(*args).invoke(300)

    def reads(self) -> float:
        lines = self.node.ops_get("/metrics")[1].splitlines()
        requests = [line for line in lines if line.startswith("bessemer_http_requests")]
        reads = [line for line in requests if any(f'verb="{verb}"' in line for verb in READS)]
        return sum(float(line.rpartition(" ")[2]) for line in reads)

    def check_loop(self, error_type: str) -> None:
        self.start("tasks", "--processes", "1").ready()
        before = self.reads()
        expected = [[error_type, True] if index % 2 else index for index in range(WAITS)]
        self.assertEqual(self.invoke("loop", WAITS), expected)
        # Each attempt reads its journal, and looks for children that an earlier one has left.
        self.assertIn(self.reads() - before, range(1, 2 * WAITS + 2))

    def test_a_python_replay_sends_one_request(self) -> None:
        self.check_loop("ValueError")

    def test_a_node_replay_sends_one_request(self) -> None:
        self.use_node()
        (self.work / "tasks.mjs").write_text(NODE)
        self.check_loop("RangeError")

    def test_a_parent_with_a_long_journal_is_not_suspended_for_a_short_child(self) -> None:
        self.start("tasks", "--processes", "2").ready()
        self.assertIs(self.invoke("held"), True)

"""A worker's process that asks to be replaced, or that prints while it has no task."""

import pytest

from worker_command_support import WorkerTest

PYTHON = """
import os, signal, sys, threading, time
import bessemer

@bessemer.task
def pid(leaves):
    if leaves:
        os.kill(os.getpid(), signal.SIGTERM)
    return os.getpid()

def complain():
    while not os.path.exists("gate"):
        time.sleep(0.05)
    print("an idle complaint", file=sys.stderr, flush=True)

threading.Thread(target=complain, daemon=True).start()
if __name__ == "__main__":
    bessemer.serve([pid])
"""
NODE = """
import { task } from "bessemer";

export const pid = task("pid", (leaves) => {
  if (leaves) process.kill(process.pid, "SIGTERM");
  return process.pid;
});
"""


@pytest.mark.nightly("long-workers")
class OwnSigterm(WorkerTest):
    def check(self, *arguments):
        worker = self.start(*arguments).ready()
        first, same, last = (self.result(self.submit("pid", it)) for it in (False, True, False))
        self.assertEqual(first, same)
        self.assertNotEqual(same, last)
        return worker

    def test_the_task_completes_and_the_next_has_a_new_process(self):
        (self.work / "tasks.py").write_text(PYTHON)
        worker = self.check("tasks")
        (self.work / "gate").touch()
        worker.prints("an idle complaint")

    def test_the_same_holds_for_threads_forks_and_commands(self):
        (self.work / "tasks.py").write_text(PYTHON)
        for arguments in (
            ["tasks", "--threads=4"],
            ["tasks", "--preload"],
            ["--", "python3", "tasks.py"],
        ):
            with self.subTest(arguments):
                self.assertEqual(self.check("--app=shop", *arguments).stop(), 0)

    def test_the_same_holds_for_node(self):
        self.use_node()
        (self.work / "tasks.mjs").write_text(NODE)
        self.check("tasks.mjs")

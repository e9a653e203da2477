"""`bessemer worker -- COMMAND`: supervision, and commands that break the worker protocol."""

import pathlib
import signal
import sys

import pytest

from testkit.processes import signal_all
from worker_command_support import WorkerTest

CLIENT = [sys.executable, str(pathlib.Path(__file__).with_name("protocol_client.py"))]


@pytest.mark.nightly("long-workers")
class Commands(WorkerTest):
    def test_output_goes_to_the_task_or_to_the_worker_and_a_wrapper_is_allowed(self):
        worker = self.start("--", "sh", "-c", '"$@"; echo wrapper ends', "sh", *CLIENT).ready()
        self.assertEqual(self.log_of(self.submit("act", "plain")), "running plain\n")
        self.assertEqual((worker.stop(), self.processes()), (0, []))
        self.assertIn("starting with ***\n", worker.output())
        self.assertIn("cleaning up\nwrapper ends\n", worker.output())
        self.assertNotIn("warning", worker.output())

    def test_a_failed_start_says_why_and_leaves_nothing(self):
        for arguments, message in [
            (["--", "no-such-program"], "no-such-program was not found"),
            (["tasks", "--", *CLIENT], "a command loads its own functions"),
            (["--", *CLIENT, "exit"], "exited with status 7 before it announced its functions"),
            (["--", *CLIENT, "error"], "Down: no database"),
            (["--", *CLIENT, "version"], "it speaks version 2 of the protocol"),
            (["--", *CLIENT, "http"], 'starts with "GET" and is not KIND ID BYTES'),
            (["--", *CLIENT, "empty"], "it announced no function"),
            (["--", *CLIENT, "invalid"], "its hello is not valid"),
            (["--", *CLIENT, "setting"], "retrys"),
            (["--processes", "2", "--", *CLIENT, "other"], "only one of them has extra"),
            (["--start-timeout-secs=1", "--", *CLIENT, "silent"], "its functions within 1 s"),
        ]:
            with self.subTest(message):
                worker = self.start(*arguments)
                self.assertEqual((worker.process.wait(60), self.processes()), (2, []))
                self.assertIn(message, worker.output())
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/codes"))["codes"], [])

    @pytest.mark.slow
    def test_a_broken_connection_loses_no_task(self):
        worker = self.start("--", *CLIENT).ready()
        for action, message in [
            ("garbage", 'starts with "what" and is not KIND ID BYTES'),
            ("endless", "announces more than 1 MiB"),
            ("close", "closed its connection"),
        ]:
            with self.subTest(action):
                task = self.ended(self.submit("act", action))
                self.assertEqual((task["state"], len(task["attempts"])), ("complete", 2))
                worker.prints(message)
        self.assertNotIn("lease", worker.output())
        self.assertEqual(len(self.processes()), 4, "the worker, a guard, its init and the command")

    def test_a_process_is_replaced_after_a_crash_a_drain_or_a_task_that_does_not_stop(self):
        worker = self.start("--", *CLIENT).ready()
        crashed = self.ended(self.submit("act", "crash"))
        self.assertEqual(crashed["state"], "error")
        self.assertIn("exit code 3", crashed["message"])
        self.assertEqual(self.ended(self.submit("stuck", ""))["state"], "timed_out")
        drained = self.result(self.submit("act", "drain"))
        worker.prints("cleaning up")
        self.assertNotEqual(self.result(self.submit("act", "plain")), drained)

    def test_a_replacement_with_other_functions_gets_no_task(self):
        worker = self.start("--max-tasks-per-child=1", "--", *CLIENT).ready()
        (self.work / "changed").touch()
        self.result(self.submit("act", "first"))
        worker.prints("only one of them has extra")
        waiting = self.submit("act", "second")
        (self.work / "changed").unlink()
        self.assertEqual(self.ended(waiting)["state"], "complete")

    @pytest.mark.quick
    def test_functions_with_different_concurrency_share_a_process(self):
        worker = self.start("--", *CLIENT).ready()
        held = [self.submit("wide", "gate") for _ in range(4)]
        worker.prints("running gate", 3)
        process = self.result(self.submit("narrow", "quick"))
        fourth = self.ok(self.call("GET", f"{self.v1}/tasks/{held[3]}"))
        self.assertEqual(fourth["state"], "waiting")
        (self.work / "gate").touch()
        self.assertEqual({self.result(task) for task in held}, {process})

    def test_a_task_outlives_a_wrapper_that_dies_of_a_sigterm_to_every_process(self):
        worker = self.start("--", "sh", "-c", '"$@"; true', "sh", *CLIENT).ready()
        task = self.submit("act", "slow")
        worker.prints("running slow")
        signal_all(map(int, self.processes()), signal.SIGTERM)
        ended = self.ended(task)
        self.assertEqual((ended["state"], len(ended["attempts"])), ("complete", 1))
        self.assertEqual((worker.process.wait(60), self.processes()), (0, []))

    def test_modules_may_still_follow_the_separator(self):
        self.start("--", "tasks").ready()
        self.assertEqual(self.result(self.submit("look"))["version"], 1)

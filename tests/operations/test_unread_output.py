"""A worker or a runner keeps working, and stops, while nobody reads its own output."""

import contextlib
import os
import subprocess

import pytest

from testkit import binary, under_load, wait_until
from testkit.cli import die_with_parent
from worker_command_support import WorkerTest

TASKS = """
import os
import bessemer

print("imported")

@bessemer.task
def loud():
    print("x" * 300_000)

@bessemer.task(retries=0)
def crash():
    os._exit(3)
"""


@pytest.mark.nightly("long-workers")
class UnreadOutput(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        (self.work / "tasks.py").write_text(TASKS)
        self.write_manifest()

    def pipe(self) -> int:
        reader, writer = os.pipe()
        for descriptor in reader, writer:
            self.addCleanup(os.close, descriptor)
        return writer

    def full_pipe(self) -> int:
        writer = self.pipe()
        os.set_blocking(writer, False)
        with contextlib.suppress(BlockingIOError):
            while os.write(writer, b"\n" * 4096):
                pass
        os.set_blocking(writer, True)
        return writer

    def run_unread(self, *arguments: object, **streams: int) -> subprocess.Popen[bytes]:
        command = [binary(), *map(str, arguments)]
        env = self.environment | {"BESSEMER_TOKEN": self.worker_token}
        process = subprocess.Popen(
            command, cwd=self.work, env=env, preexec_fn=die_with_parent, **streams
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def assert_stops(self, process: subprocess.Popen[bytes]) -> None:
        process.terminate()
        self.assertEqual(process.wait(under_load(20)), 0)

    def check_worker(self, *options: str, **streams: int) -> None:
        worker = self.run_unread("worker", "--processes=1", *options, **streams)
        path = f"{self.v1}/codes/loud"
        wait_until("the registration", 30, lambda: self.call("GET", path).status == 200)
        # The replacement of the process prints too.
        self.assertEqual(self.ended(self.submit("crash"))["state"], "error")
        self.assertEqual(len(self.log_of(self.submit("loud"))), 300_001)
        self.assert_stops(worker)

    @pytest.mark.quick
    def test_a_worker_whose_job_fills_the_pipe_of_both_streams(self) -> None:
        self.check_worker(stdout=self.pipe(), stderr=subprocess.STDOUT)

    def test_a_worker_with_unread_standard_output(self) -> None:
        self.check_worker(stdout=self.full_pipe())

    def test_a_preloading_worker_with_both_streams_unread(self) -> None:
        pipe = self.full_pipe()
        self.check_worker("--preload", stdout=pipe, stderr=pipe)

    def test_a_runner_with_unread_standard_error(self) -> None:
        self.put_code("echo", "echo ran", pool="remote")
        (token := self.tmp / "token").write_text(self.cli("pool", "token", "remote").stdout)
        options = "--nodes", self.node.http, "--token-file", token, "--dir", self.tmp / "runner"
        runner = self.run_unread(
            "runner", *options, "--pools=remote", "--insecure-tasks=true", stderr=self.full_pipe()
        )
        self.assertEqual(self.log_of(self.submit("echo")), "ran\n")
        self.assert_stops(runner)

    def test_an_error_still_reaches_a_pipe_that_is_read(self) -> None:
        (self.work / "tasks.py").write_text("import absent")
        refused = self.bessemer("worker", token=self.worker_token, status=2)
        self.assertIn("No module named 'absent'", refused.stderr)

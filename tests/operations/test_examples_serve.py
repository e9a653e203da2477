"""The Go and Ruby examples of `bessemer worker -- COMMAND`, beyond the checks of conformance."""

import os
import shutil
import urllib.parse
from collections.abc import Callable
from typing import Any

import pytest

import readme
from testkit import ROOT, ClusterTest, Node, execute, free_ports, wait_until
from worker_command_support import WorkerTest

MORE_JOBS = """
require_relative "jobs"

module Billing
  class ChargeJob < ActiveJob::Base
    retry_on IOError, wait: 0, attempts: 2
    def perform = raise(IOError, "attempt #{executions} failed")
  end
end
"""


class ExampleTest(WorkerTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return cls.launch_dev({})

    def copy(self, example: str, *probe: str) -> None:
        """Copies the example to `work`. The test is skipped unless the command `probe` succeeds."""
        if not shutil.which(probe[0]) or execute(*probe, status=None).returncode != 0:
            self.skipTest(f"`{' '.join(probe)}` fails")
        shutil.copytree(ROOT / "examples" / example, self.work, dirs_exist_ok=True)

    def follow_readme(self, then: Callable[[], None] = lambda: None) -> None:
        """Runs the README's commands, and calls `then` while its worker is still running."""
        blocks, errors = readme.parse("README.md", (self.work / "README.md").read_text())
        self.assertEqual(errors, [])
        # Go ignores a go.mod in TMPDIR, which `readme.follow` sets to the working directory.
        blocks[0].code = blocks[0].code.replace("go build", f"TMPDIR={self.tmp} go build")
        env = readme.environment(self.dev)
        # The README's HOME is empty, so Go would otherwise compile its standard library again.
        env["XDG_CACHE_HOME"] = os.environ.get("XDG_CACHE_HOME", os.path.expanduser("~/.cache"))
        for block, wrong in readme.follow(blocks, env, str(self.work)):
            self.assertIsNone(wrong, block.place)
            if block is blocks[-1]:
                then()


@pytest.mark.slow
class Go(ExampleTest):
    def setUp(self) -> None:
        super().setUp()
        self.copy("serve-go", "go", "version")

    def test_readme(self) -> None:
        self.follow_readme()

    @pytest.mark.nightly("long-sdks")
    def test_a_panic_and_bad_arguments_fail_only_their_tasks(self) -> None:
        shutil.copy(ROOT / "tests/conformance/apps/main.go", self.work)
        self.execute("go", "build", "-o", "app", ".")
        self.assertIn("bessemer worker -- COMMAND", self.execute("./app", status=1).stderr)
        self.start("--", "./app").ready()
        pid = self.result(self.submit("whoami"))["pid"]

        error = self.ended(self.submit("crash", "out of tea"))["error"]
        self.assertEqual((error["type"], error["message"]), ("panic", "out of tea"))
        self.assertIn("main.crash", error["traceback"])
        for args, message in ([1], "expected 2 arguments, but got 1"), ([1, "2"], "argument 2: "):
            task = self.ended(self.submit("add", *args))
            self.assertIn(message, task["error"]["message"])
            self.assertTrue(task["no_retry"])
        self.assertEqual(self.result(self.submit("whoami"))["pid"], pid)


@pytest.mark.nightly("long-sdks")
class Ruby(ExampleTest):
    def setUp(self) -> None:
        super().setUp()
        self.copy("serve-ruby", "ruby", "-e", "gem 'activejob'")

    def tasks(self, code: str) -> list[dict[str, Any]]:
        query = urllib.parse.urlencode({"code": code})
        return self.ok(self.call("GET", f"{self.v1}/tasks?{query}"))["tasks"]

    def retry_of(self, code: str, first: str) -> str:
        def find() -> list[str]:
            return [task["id"] for task in self.tasks(code) if task.get("started_by") == first]

        (retry,) = wait_until(f"the retry of {first}", 60, find)
        return retry

    def test_readme(self) -> None:
        def check_retry() -> None:
            line = "welcomed ada@example.com in :de on attempt 2"
            self.assertIn(line, self.log_of(self.tasks("WelcomeJob")[0]["id"]))

        self.follow_readme(check_retry)

    def test_jobs_wait_are_discarded_and_fail_after_their_last_attempt(self) -> None:
        (self.work / "more_jobs.rb").write_text(MORE_JOBS)
        jobs = """puts [
          WelcomeJob.set(wait: 1.hour).perform_later("grace@example.com"),
          WelcomeJob.perform_later("nobody"),
          Billing::ChargeJob.perform_later
        ].map(&:provider_job_id)"""
        enqueue = ["ruby", "-r", "./more_jobs", "-e", jobs]
        # No worker has registered ChargeJob yet, and nothing listens at the first address.
        urls = {"BESSEMER_URL": f"http://127.0.0.1:{free_ports(1)},{self.node.url}"}
        delayed, discarded, failing = self.execute(*enqueue, env=urls).stdout.split()
        self.assertIn("SubmitError", self.execute(*enqueue, token="wrong", status=1).stderr)
        command = ["ruby", "-r", "./more_jobs", "main.rb"]
        self.start("--app=shop-ruby", "--", *command).ready()

        self.assertIn("discarded: nobody is not an address", self.log_of(discarded))
        self.assertEqual(self.ended(failing)["state"], "complete")
        last = self.ended(self.retry_of("Billing::ChargeJob", failing))
        self.assertEqual((last["state"], last.get("again")), ("error", None))
        self.assertIn("IOError: attempt 2 failed", last["message"])
        task = self.ok(self.call("GET", f"{self.v1}/tasks/{delayed}"))
        minutes = (task["delayed_until_ms"] - task["created_at_ms"]) / 60_000
        self.assertEqual((task["state"], round(minutes, -1)), ("delayed", 60))

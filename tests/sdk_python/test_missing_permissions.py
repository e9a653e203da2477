"""A missing permission is not retried, and its error names the fix."""

import sys

import pytest

import bessemer
from worker_command_support import WorkerTest

PYTHON = """
import bessemer

@bessemer.task(retries=3, retry_delay=0)
def parent():
    return bessemer.wait_tasks("embed", [bessemer.function("embed").call()])

@bessemer.task
def summarize():
    return "summary"
"""
NODE = """
import { remote, task } from "bessemer";

export const embed = task("embed", () => "vector");
export const caller = task("caller", { retries: 3, retryDelayMs: 0 }, () =>
  remote("summarize").invoke(),
);
"""


@pytest.mark.nightly("long-sdks")
class MissingPermissions(WorkerTest):
    def client(self, *options: str) -> bessemer.Client:
        token = self.create_token(*options)["token"]
        return bessemer.Client(self.node.url, project=self.project, token=token)

    def test_a_function_of_another_application_fails_the_job_at_once(self) -> None:
        self.environment["PATH"] = f"{sys.executable.rpartition('/')[0]}:{self.environment['PATH']}"
        self.use_node()
        (self.work / "tasks.mjs").write_text(NODE)
        (self.work / "documents.py").write_text(PYTHON)
        python, node = self.start("documents", "--app=docs"), self.start("tasks.mjs", "--app=ml")
        python.ready()
        node.ready()
        client = self.client("--client")
        for name in "parent", "caller":
            with self.subTest(name):
                with self.assertRaisesRegex(bessemer.TaskFailed, "both workers the same `--app`"):
                    bessemer.function(name).options(client=client).submit().result(60)
                tries = self.ok(self.call("GET", f"{self.v1}/tasks?code={name}"))["tasks"]
                self.assertEqual(len(tries), 1)

        node.stop()
        self.output("app", "forget", "ml", "--yes")
        self.start("tasks.mjs", "--app=docs", "--adopt").ready()
        self.assertEqual(self.result(self.submit("parent")), ["vector"])

    def test_a_client_token_has_what_the_refusals_name(self) -> None:
        self.put_code("ingest", "true")

        def use(client: bessemer.Client, action: str) -> None:
            ingest = bessemer.function("ingest").options(client=client)
            if action == "reference:upload-1":
                ingest.options(reference="upload-1").submit()
            elif action == "signal:*":
                ingest.options(delay=600).submit().signal("approved")
            else:
                bessemer.Schedule("nightly", client=client).set(ingest.call(), cron="@daily")

        narrow, web = self.client("--allow=invoke:*", "--allow=read:*"), self.client("--client")
        for permission in "reference:upload-1", "signal:*", "manage:*":
            with self.subTest(permission):
                with self.assertRaises(bessemer.Rejected) as refusal:
                    use(narrow, permission)
                self.assertIn(
                    f"`bessemer token create --allow '{permission}'`", str(refusal.exception)
                )
                self.assertIn("`--client`", str(refusal.exception))
                use(web, permission)

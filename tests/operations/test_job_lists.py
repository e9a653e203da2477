"""`bessemer task list` shows one row for each job, and can hide children."""

import json
import shlex
from typing import Any

import pytest

from testkit import ProjectTest, wait_until

SUBMIT = """
import os, urllib.request
url = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}/tasks".format_map(os.environ)
headers = {"Authorization": "Bearer " + os.environ["BESSEMER_TOKEN"]}
urllib.request.urlopen(urllib.request.Request(url, b'{"tasks": [{"code": "flaky"}]}', headers))
"""


@pytest.mark.nightly("long-operations")
class Jobs(ProjectTest):
    def api(self, method: str, path: str, body: object = None) -> Any:
        return self.ok(self.call(method, f"{self.v1}/{path}", body))

    def settle(self) -> None:
        path = "tasks?state=delayed,waiting,preparing,running"
        wait_until("all tasks end", 60, lambda: not self.api("GET", path)["tasks"])

    def rows(self, *flags: str) -> list[list[str]]:
        """The function, state and tries of each row."""
        lines = self.output("task", "list", "--all", *flags).splitlines()[1:]
        return [[line.split()[column] for column in (1, 2, 4)] for line in lines]

    def test_tries_and_children(self) -> None:
        self.api("PUT", "codes/flaky", {"command": "exit 1", "retries": 2, "retry_delay_ms": 1})
        command = f"python3 -c {shlex.quote(SUBMIT)}"
        self.output("code", "upload", "parent", "--command", command, "--allow=invoke:flaky")
        self.output("task", "submit", "parent", "--key", "acme")
        self.settle()
        child, parent = ["flaky", "error", "3"], ["parent", "complete", "1"]
        self.assertEqual(self.rows(), [child, parent])
        self.assertEqual(self.rows("--per-page", "1", "--key", "acme"), [child, parent])
        self.assertEqual(self.rows("--no-children"), [parent])
        self.assertEqual(self.rows("--function", "flaky", "--state", "error"), [child])
        self.assertEqual(len(self.rows("--tries")), 4)
        last, second, first, _ = json.loads(self.output("task", "list", "--json"))["tasks"]
        (job,) = self.api("GET", "tasks?jobs=true&code=flaky")["tasks"]
        tries = [one["id"] for one in (*job["earlier_tries"], job)]
        self.assertEqual(tries, [one["id"] for one in (first, second, last)])

        # A retry of the first try leaves the last one without a link to it.
        self.api("PUT", "codes/flaky", {"command": "true"})
        self.output("task", "retry", first["id"])
        self.settle()
        self.assertEqual([row[1] for row in self.rows("--function", "flaky")], ["complete"])
        self.assertEqual(self.rows("--state", "error"), [])

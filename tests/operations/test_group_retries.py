"""`task group retry` and `task retry --keep-due`, from the CLI and both SDKs."""

import json
import re
import sys
from typing import Any

import pytest

from testkit import ROOT, ProjectTest

PYTHON = """
import asyncio, sys
from bessemer import GroupHandle, TaskHandle

task, group = TaskHandle(sys.argv[1]), GroupHandle("g")
retry = task.retry(keep_due=True)
assert (task.status()["state"], retry.status()["state"]) == ("cancelled", "delayed")
assert task.latest().id == asyncio.run(task.alatest()).id == retry.id
assert asyncio.run(task.aretry()).existed and retry.cancel()
task.retry()
assert task.latest().result() == 7
assert group.latest().name == "g"
assert group.retry().name == asyncio.run(group.aretry()).name
assert asyncio.run(group.alatest()).result() == [1, 2, 3]
"""
NODE = """
const assert = require("node:assert/strict");
const { GroupHandle, TaskHandle } = require(process.argv[2]);
(async () => {
  const [task, group] = [new TaskHandle(process.argv[1]), new GroupHandle("g")];
  const retry = await task.retry({ keepDue: true });
  assert.equal((await task.status()).state, "cancelled");
  assert.equal((await retry.status()).state, "delayed");
  assert((await task.retry()).existed && (await retry.cancel()));
  await task.retry();
  assert.equal(await (await task.latest()).result(), 7);
  assert.equal((await group.retry()).name, "g-retry-1");
  assert.deepEqual(await (await group.latest()).result(), [1, 2, 3]);
})();
"""


@pytest.mark.nightly("long-operations")
class GroupRetries(ProjectTest):
    def get(self, path: str) -> Any:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def create(self, **group: object) -> list[str]:
        return self.ok(self.call("POST", f"{self.v1}/task-groups", {"name": "g", **group}))["ids"]

    def fail_then_fix(self, **settings: object) -> list[str]:
        """Runs the group `g`, of whose three members only the second succeeds."""
        self.put_code("job", 'grep 2 > "$RESULT_FILE"')
        tasks = [{"code": "job", "payload": payload} for payload in "123"]
        ids = self.create(tasks=tasks, seal=True, **settings)
        self.output("task", "group", "status", "g", "--wait", status=1)
        self.put_code("job", 'cat > "$RESULT_FILE"')
        return ids

    def delayed(self) -> str:
        return self.output("task", "submit", "job", "7", "--delay-secs", "9000").strip()

    def test_the_new_callback_sees_all_members(self) -> None:
        self.put_code("publish", "cat")
        ids = self.fail_then_fix(then={"code": "publish"}, callback_on_success=True)
        self.assertIn("task_group_failed", json.dumps(self.get("attention")))
        manual = self.bessemer("task", "retry", ids[0])
        self.assertIn("bessemer task group retry g", manual.stderr)
        self.output("task", "wait", ids[0], "--wait-retries")
        done = self.bessemer("task", "group", "retry", "g", "--wait")
        self.assertEqual(done.stdout, "g-retry-1\n")
        self.assertIn("2 reused, 1 to run again", done.stderr)
        self.assertEqual(self.output("task", "group", "results", "g-retry-1"), "1\n2\n3\n")
        again = json.loads(self.output("task", "group", "retry", "g", "--json"))
        self.assertEqual((again["created"], again["group"]["retry_of"]), (False, "g"))
        self.assertIn('"total":3,"complete":3', self.log_of(again["group"]["callback"]["task"]))
        self.assertIn("as g-retry-1", self.output("task", "group", "status", "g"))
        self.assertNotIn("_failed", json.dumps(self.get("attention")))
        self.assertIn("retry_task_group", json.dumps(self.get("audit")))

    @pytest.mark.quick
    def test_a_scoped_token_needs_the_callback_the_members_and_their_pools(self) -> None:
        self.put_code("job", "true")
        ids = self.create(tasks=[{"code": "job", "pool": "gpu"}], then={"queue": "q"}, seal=True)
        self.output("task", "cancel", ids[0])
        needed = ["manage:job", "manage:q", "invoke:job", "post:q", "invoke:pool:gpu"]
        for missing in [*needed, None]:
            body = {"name": "t", "allow": [one for one in needed if one != missing]}
            token = self.ok(self.call("POST", f"{self.v1}/tokens", body))["token"]
            response = self.node.call("POST", f"{self.v1}/task-groups/g/retry", {}, token=token)
            self.assertEqual(response.status, 403 if missing else 201, missing)

    def test_the_printed_undo_of_a_cancellation_keeps_due_times(self) -> None:
        self.put_code("job", "true")
        task = self.delayed()
        due = self.get(f"tasks/{task}")["delayed_until_ms"]
        hint = self.bessemer("task", "cancel", "--all").stderr
        self.assertEqual(self.get(f"tasks/{task}")["due_at_ms"], due)
        every = "task", "retry", "--all", "--state", "cancelled"
        self.assertIn("1 of 1 task would start early", self.bessemer(*every, status=2).stderr)
        self.assertIn("would retry 1 task", self.output(*every, "--now", "--dry-run"))
        self.assertIn("is not due until", self.bessemer("task", "retry", task, status=2).stderr)
        undone = self.bessemer(*re.findall("`bessemer (.*)`", hint)[0].split())
        self.assertNotIn("early", undone.stderr)
        retry = self.get(f"tasks/{task}")["again"]
        self.assertEqual(self.get(f"tasks/{retry}")["delayed_until_ms"], due)
        self.output("task", "cancel", retry)
        bulk = self.ok(self.call("POST", f"{self.v1}/task-retries", {"tasks": [retry]}))
        self.assertEqual(bulk["early"], 1)
        self.output("task", "wait", task, status=130)
        self.output("task", "wait", task, "--wait-retries")

    def run_sdk(self, *command: str) -> None:
        self.fail_then_fix()
        self.output("task", "cancel", task := self.delayed())
        self.environment["PYTHONPATH"] = str(ROOT / "sdk/python/src")
        self.execute(*command, task, ROOT / "sdk/node")

    def test_python_handles(self) -> None:
        self.run_sdk(sys.executable, "-Bc", PYTHON)

    def test_node_handles(self) -> None:
        self.run_sdk("node", "-e", NODE)

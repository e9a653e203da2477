"""Unique tasks and retries through the API, the CLI and the loaders.

`results_support.py` checks `$BESSEMER_RETRY_FILE` on each kind of runner.
"""

import json

from testkit import ProjectTest, wait_until
from testkit.http import fetch

PYTHON = """
def run(event, context):
    error = ValueError("failed")
    error.bessemer_retry = event.get("hint", False)
    raise error
"""
NODE = """
exports.run = async (event) => {
  throw Object.assign(new Error("failed"), { bessemerRetry: event.hint });
};
"""


class UniqueAndRetries(ProjectTest):
    def do(self, line: str, *more: str) -> str:
        return self.output(*line.split(), *more).strip()

    def get(self, path: str) -> dict:
        return self.ok(self.call("GET", self.v1 + path))

    def expect_metric(self, name: str, count: int) -> None:
        line = f'bessemer_project_{name}_total{{project="{self.project}"}} {count}\n'
        url = f"http://{self.node.ops}"
        wait_until(line, 30, lambda: line.encode() in fetch(url, "GET", "/metrics").body)

    def test_a_running_task_gets_one_successor_with_the_last_payload(self) -> None:
        self.put_code("job", '. "$PAYLOAD_FILE"')
        first = self.do("task submit job --unique u", "exec sleep 600")
        wait_until("it runs", 30, lambda: self.get(f"/tasks/{first}")["state"] == "running")
        same = json.loads(self.do("task submit job --unique u --json"))
        self.assertEqual(same, {"id": first, "existed": True})
        update = {"code": "job", "unique": "u", "replace": True, "payload": "echo old"}
        response = self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": [update, update]}))
        second = self.do("task submit job --unique u --replace", "echo last")
        self.assertEqual(response, {"ids": [second, second], "existed": [False, True]})
        self.assertIn(f"starts after task {first}", self.do("task explain", second))
        self.do("task cancel", first)
        self.assertEqual(self.log_of(second), "last\n")
        refused = self.call("POST", f"{self.v1}/tasks", {"tasks": [update | {"unique": ""}]})
        self.assertEqual(refused.status, 400, refused)
        self.expect_metric("tasks_deduplicated", 3)

    def test_a_handler_error_chooses_the_retry(self) -> None:
        backoff = "--retries 100 --retries-delay-secs 1000 --retries-delay-max-secs 9000"
        for file, source in ("job.py", PYTHON), ("job.js", NODE):
            (self.work / file).write_text(source)
            self.do(f"code upload job {file} --handler job.run {backoff}")
            self.assertEqual(self.get("/codes/job")["retry_delay_max_ms"], 9_000_000)
            self.assertNotIn("again", self.ended(self.do("task submit job", '{"hint": false}')))
            for hint, low, high in (500, 500, 500), (None, 1000, 2000), ([], 1000, 2000):
                task = self.ended(self.do("task submit job", json.dumps({"hint": hint})))
                retry = self.get(f"/tasks/{task['again']}")
                delay = (retry["delayed_until_ms"] - task["ended_at_ms"]) / 1000
                self.assertTrue(low <= delay <= high, (file, hint, delay))
                self.assertEqual("hint was ignored" in task["message"], hint == [], task)
        self.expect_metric("task_retries", 6)

    def test_a_permanent_failure_is_dead_lettered(self) -> None:
        (self.work / "job.py").write_text(PYTHON)
        self.do("code upload job job.py --handler job.run")
        self.do("queue create dead")
        self.do("queue create in --worker job --dead-letter-queue dead --max-reservations 50")
        self.do("queue post in poison")
        dead = wait_until("it moves", 30, lambda: self.get("/queues/dead/messages")["messages"])
        self.assertEqual(dead[0]["dead_letter"]["reason"], "no_retry")

    def test_a_retry_in_another_pool_needs_its_permission(self) -> None:
        self.put_code("job", "false")
        task = self.ended(self.do("task submit job"))["id"]
        self.assertEqual(self.do("task retry --all --to-pool large"), "retried 1 task")
        self.assertEqual(self.get(f"/tasks/{self.ended(task)['again']}")["pool"], "large")
        allow = ["invoke:job", "manage:job", "invoke:pool:large"]
        token = self.ok(self.call("POST", f"{self.v1}/tokens", {"allow": allow}))["token"]
        for pool, status in ("large", 201), ("gpu", 403):
            reply = self.node.call("POST", f"{self.v1}/tasks/{task}/retry", {"pool": pool}, token)
            self.assertEqual(reply.status, status, reply)

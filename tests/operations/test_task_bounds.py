"""Large payloads and results, long delays, short schedules, expiry, and a handler's exception."""

import json
import shutil
from typing import Any

import pytest

import grpc
from egress_support import field
from testkit import ClusterTest, ProjectTest, wait_until
from testkit.node import Node

MIB = 1 << 20
DAY_MS = 86_400_000
# A JSON string of exactly 1 MiB, which doubles when it is escaped again.
LARGE = json.dumps('"' * (MIB // 2 - 1))
APP = """
import os

def second_try(event, context):
    tries = [context.client_context.custom[name] for name in ("TASK_RETRY", "TASK_RETRIES_LEFT")]
    if tries != ["1", "1"]:
        raise LookupError(tries)
    return event

def leak(event, context):
    raise ValueError("é" * 50_000 + os.environ["PASSWORD"])
"""


@pytest.mark.nightly("long-workers")
class OnDedicatedRunner(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        token, keys = owner.directory / "runner.token", owner.directory / "keys"
        token.write_text("task-bounds-runner-token")
        keys.write_text("ab" * 32)
        files = {"runner_tokens_file": str(token), "encryption_key_file": str(keys)}
        nodes = owner.start_cluster(1, runner_slots=0, **files)
        data = owner.directory / "runner"
        owner.spawn_runner(nodes=nodes[0].http, token_file=token, data_dir=data, name="far")
        return nodes

    def get(self, path: str) -> Any:
        return self.ok(self.call("GET", self.v1 + path))

    def submit(self, code: str, **fields: object) -> str:
        tasks = [{"code": code, **fields}]
        return self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"][0]

    def upload(self, name: str, *options: str) -> None:
        (self.work / "app.py").write_text(APP)
        self.bessemer("code", "upload", name, "app.py", "--handler", f"app.{name}", *options)

    def test_a_mebibyte_passes_a_group_a_retry_and_a_chain(self) -> None:
        self.put_code("size", "wc -c")
        self.upload("second_try", "--retries", "2", "--on-success", "code:size")
        group = {"name": "g", "then": {"code": "size"}, "then_payload": "x" * MIB}
        self.ok(self.call("POST", f"{self.v1}/task-groups", group | {"callback_on_success": True}))
        members = {"tasks": [{"code": "second_try", "payload": LARGE}], "seal": True}
        (first,) = self.ok(self.call("POST", f"{self.v1}/task-groups/g/members", members))["ids"]
        failed = self.ended(first)
        retry = self.ended(failed["again"])
        self.assertEqual(failed["error"]["message"], "['0', '2']")
        self.assertEqual(int(self.log_of(retry["handed_to"]["task"])), MIB)
        (member,) = self.get("/task-groups/g/members?results=true")["members"]
        self.assertTrue(member["result"] == LARGE)
        self.assertGreater(int(self.log_of(self.get("/task-groups/g")["callback"]["task"])), MIB)

    def test_a_mebibyte_passes_grpc_and_the_cli(self) -> None:
        self.put_code("echo", 'cat > "$RESULT_FILE"')
        options = [("grpc.enable_http_proxy", 0)]
        channel = self.enterContext(grpc.insecure_channel(self.node.http, options))

        def call(method: str, request: bytes) -> bytes:
            rpc = channel.unary_unary(f"/bessemer.v1.TaskService/{method}")
            metadata = [("authorization", f"Bearer {self.token}")]
            return rpc(field(1, self.project.encode()) + request, metadata=metadata, timeout=60)

        payload = bytes(range(256)) * (MIB // 256)
        self.assertTrue(payload in call("InvokeCode", field(2, b"echo") + field(3, payload)))
        task = call("SubmitTasks", field(2, field(1, b"echo") + field(2, payload)))[2:]
        self.assertEqual(self.ended(task.decode())["result_bytes"], MIB)
        submitted = self.output("task", "submit", "echo", "-", stdin=LARGE).strip()
        self.assertEqual(self.ended(submitted)["result_bytes"], MIB)

    def test_only_native_tasks_have_the_wider_limits(self) -> None:
        self.put_code("job", "true")
        task = self.submit("job", delay_ms=366 * DAY_MS)
        found = self.get(f"/tasks/{task}")
        self.assertEqual(found["delayed_until_ms"] - found["created_at_ms"], 366 * DAY_MS)
        times = ["--every-secs", "10", "--start-at", "2099-01-01T00:00:00Z"]
        schedule = self.output("schedule", "create", "job", *times).strip()
        v2, iron, late = f"/2/projects/{self.project}", {"code_name": "job"}, 604_801
        for path, entry, limit in [
            (f"{self.v1}/tasks", {"code": "job", "payload": "x" * (MIB + 1)}, "1 MiB"),
            (f"{self.v1}/tasks", {"code": "job", "payload": "x" * 4 * MIB}, "4 MiB"),
            (f"{self.v1}/tasks", {"code": "job", "delay_ms": 367 * DAY_MS}, "366 days"),
            (f"{self.v1}/tasks", {"code": "job", "delay_ms": 5, "expires_ms": 5}, "exceed the"),
            (f"{self.v1}/queues/q/messages", {"body": "x" * 300_000}, "256 KiB"),
            (f"{self.v1}/queues/q/messages", {"body": "x", "delay_ms": 8 * DAY_MS}, "7 days"),
            (f"{v2}/tasks", iron | {"payload": "x" * 65_537}, "65536"),
            (f"{v2}/tasks", iron | {"payload": "x" * 300_000}, "262144"),
            (f"{v2}/tasks", iron | {"delay": late}, "604800"),
            (f"{v2}/schedules", iron | {"run_every": 59}, "60"),
            (f"{v2}/schedules", iron | {"task_delay": late}, "604800"),
        ]:
            refused = self.call("POST", path, {path.rpartition("/")[2]: [entry]})
            self.assertIn(refused.status, (400, 413), path)
            self.assertIn(limit, json.dumps(refused.body))
        for method, path, body, status in [
            ("POST", f"/tasks/{task}/retry", {"delay": late}, 400),
            ("POST", f"/tasks/webhook?code_name=job&delay={late}", {}, 400),
            ("PUT", f"/schedules/{schedule}", {"run_every": 20}, 400),
            ("PUT", f"/schedules/{schedule}", {"run_every": 10, "label": "kept"}, 200),
        ]:
            self.assertEqual(self.call(method, v2 + path, body).status, status, path)

    def test_tasks_of_a_group_and_of_a_schedule_expire(self) -> None:
        (self.work / "bessemer.app.toml").write_text(
            'name = "app"\n[schedules.often]\ncode = "job"\nevery = "10s"\nexpires = "1s"\n'
        )
        self.put_code("job", "true", pool="nobody", retries=1)
        self.bessemer("deploy")
        self.bessemer("task", "group", "create", "g", "--then=code:job", "--callback-on-success")
        task = self.output("task", "submit", "job", "--group=g", "--expires-secs=1").strip()
        self.call("POST", f"{self.v1}/task-groups/g/seal", {})
        runs = wait_until("a run", 60, lambda: self.get("/tasks?schedule=often")["tasks"])
        for found in map(self.ended, [task, runs[0]["id"]]):
            self.assertEqual((found["state"], found["expired"]), ("cancelled", True))
            self.assertEqual(found["expires_at_ms"], found["created_at_ms"] + 1000)
            self.assertNotIn("again", found)
        self.assertIn("Expired", self.get(f"/tasks/{task}/explain")["hint"])
        group = self.get("/task-groups/g")
        self.assertEqual((group["state"], group.get("callback")), ("failed", None))
        self.assertIn("0 failed, 1 cancelled", group["message"])
        for option, expected in [("--expires-secs=5", 5000), ("--clear=expires", None)]:
            self.bessemer("schedule", "update", "often", option)
            self.assertEqual(self.get("/schedules/often")["task"].get("expires_ms"), expected)

    def test_an_exception_is_masked_bounded_and_no_result(self) -> None:
        self.bessemer("secret", "set", "PASSWORD", stdin="hunter2-hunter2")
        self.upload("leak", "--secret", "PASSWORD")
        found = self.ended(self.submit("leak"))
        error = found["error"]
        self.assertEqual(error["type"], "ValueError")
        self.assertRegex(error["traceback"], r"(?s)^Traceback.*in leak.* \[\.\.\.\] é+\*\*\*$")
        self.assertLessEqual(len(error["traceback"].encode()), 16 << 10)
        self.assertNotIn("result_bytes", found)
        self.assertEqual(self.call("GET", f"{self.v1}/tasks/{found['id']}/result").status, 404)

    def test_a_node_exception_has_its_stack(self) -> None:
        if not shutil.which("node"):
            self.skipTest("node is not installed")
        (self.work / "app.js").write_text(r'exports.f = () => { throw new RangeError("\ud800") }')
        self.bessemer("code", "upload", "js", "app.js", "--handler", "app.f")
        error = self.ended(self.submit("js"))["error"]
        self.assertEqual(error["type"], "RangeError")
        self.assertIn("app.js:1", error["traceback"])


@pytest.mark.nightly("long-operations")
class ExplicitRequestLimit(ProjectTest):
    config = {"request_bytes_max": 256 << 10, "runner_slots": 0}

    def test_it_applies_to_tasks(self) -> None:
        tasks = [{"code": "job", "payload": "x" * 300_000}]
        refused = self.call("POST", f"{self.v1}/tasks", {"tasks": tasks})
        self.assertEqual(refused.status, 413)
        self.assertRegex(refused.body["detail"], "256 KiB .* request_bytes_max")

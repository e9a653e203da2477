"""Jobs in the task history on a real node. The engine's transcripts test the rules themselves."""

import json
import os
from typing import Any
from unittest import mock

import pytest

import bessemer
from testkit import ClusterTest, Node, ProjectTest, wait_until
from worker_command_support import WorkerTest

MOUNT = 'mount -t tmpfs -o size=2g none "$0" && exec "$@"'
NODE_RESULTS = """
import { GroupHandle } from "bessemer";
console.log((await new GroupHandle("g-retry-1").results())[0].message);
"""


class HistoryTest(ProjectTest):
    def get(self, path: str) -> dict[str, Any]:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def post(self, path: str, body: object = None) -> dict[str, Any]:
        return self.ok(self.call("POST", f"{self.v1}/{path}", body or {}))

    def submit(self, code: str, count: int = 1, **fields: object) -> list[str]:
        return self.post("tasks", {"tasks": [{"code": code, **fields}] * count})["ids"]

    def kept(self) -> set[str]:
        return {task["id"] for task in self.get("tasks?per_page=100")["tasks"]}

    def attention(self, kind: str) -> list[dict[str, Any]]:
        return [item for item in self.get("attention")["items"] if item["kind"] == kind]


class Jobs(HistoryTest, WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, self.environment))

    def test_successes_evict_no_failure_and_attention_reports_evicted_failures(self) -> None:
        self.put_code("job", 'grep -q good "$PAYLOAD_FILE"')
        self.set_quota("--history-tasks-max=6")
        failures = self.submit("job", 3, payload="bad")
        (first,) = self.submit("job", payload="good", once="order-1")
        for task in *failures, first:
            self.ended(task)
        for _ in range(5):
            self.ended(*self.submit("job", payload="good"))
        self.assertEqual(self.kept() & {*failures, first}, set(failures))
        self.assertEqual(self.submit("job", payload="good", once="order-1"), [first])
        self.assertEqual(self.attention("retention_cut"), [])
        self.assertRegex(self.output("task", "history"), "job +failures +3 .*90d")

        self.ended(*self.submit("job", payload="bad"))
        (item,) = self.attention("retention_cut")
        self.assertIn("Unresolved failures were evicted", item["detail"])

    def test_the_sdks_say_that_a_member_s_result_was_deleted(self) -> None:
        self.put_code("job", 'echo 1 > "$RESULT_FILE"')
        self.post("task-groups", {"name": "g", "tasks": [{"code": "job"}], "seal": True})
        self.assertEqual(bessemer.GroupHandle("g").results(60), [1])
        (task,) = self.kept()
        self.bessemer("task", "delete", "--yes", task)
        self.post("task-groups/g/retry")
        self.use_node()
        (self.work / "results.mjs").write_text(NODE_RESULTS)
        (failure,) = bessemer.GroupHandle("g-retry-1").results(60)
        for message in str(failure), self.execute("node", "results.mjs").stdout:
            self.assertRegex(message, "its result was deleted.*submit a new group")
        self.assertEqual(self.kept(), set())

    @pytest.mark.nightly("long-operations")
    def test_a_handle_outlasts_the_oldest_retries_of_a_long_job(self) -> None:
        self.put_code("job", "false")
        handle: bessemer.TaskHandle[Any] = bessemer.TaskHandle(*self.submit("job"))
        self.ended(task := handle.id)
        second = ""
        for number in range(105):
            task = self.post(f"tasks/{task}/retry", {"delay_ms": 3_600_000})["id"]
            if number == 0:
                second = handle.status()["id"]
                self.assertEqual(second, task)
            self.post(f"tasks/{task}/cancel")
        self.assertEqual(self.call("GET", f"{self.v1}/tasks/{second}").status, 404)
        self.assertEqual(handle.status()["state"], "cancelled")
        self.assertEqual(handle.latest().id, task)


@pytest.mark.slow
class ShorterRetention(HistoryTest):
    def restart(self, minutes_ahead: int) -> None:
        self.node.kill()
        self.node.shift_clock(minutes_ahead * 60 * 10**9)
        self.node.start()
        self.wait_ready()

    def cancelled(self, code: str) -> str:
        (task,) = self.submit(code, delay_ms=3_600_000)
        self.post(f"tasks/{task}/cancel")
        return task

    def test_only_a_token_that_may_erase_shortens_it_for_jobs_that_have_ended(self) -> None:
        tasks = {}
        for code in "spared", "erased":
            self.put_code(code, "true")
            tasks[code] = self.cancelled(code)
        allowed = "--allow=deploy:*", "--allow=erase:erased"
        token = json.loads(self.output("token", "create", "--json", *allowed))["token"]
        for code in tasks:
            body = {"keep_successes_ms": 60_000}
            self.ok(self.node.call("PATCH", f"{self.v1}/codes/{code}/limits", body, token))
        self.restart(minutes_ahead=2)
        wait_until("the older job expires", 60, lambda: self.kept() == {tasks["spared"]})
        self.cancelled("spared")
        self.restart(minutes_ahead=4)
        wait_until("the later job expires", 60, lambda: self.kept() == {tasks["spared"]})


class FullDisk(HistoryTest):
    def test_attention_and_doctor_name_the_history(self) -> None:
        self.put_code("job", "true")
        self.ended(*self.submit("job"))
        self.node.kill()
        self.node.config["disk_low_water_bytes"] = 1 << 60
        self.node.start()

        def report() -> str:
            printed = self.cli("attention", "--check", env=self.environment, token=self.token)
            return printed.stdout if printed.returncode == 1 else ""

        self.assertIn("task delete --all --function job", wait_until("the report", 60, report))
        self.assertIn("`bessemer task delete`", self.cli("doctor").stdout)


@pytest.mark.root
@pytest.mark.nightly("long-python")
class SmallDisk(HistoryTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        (node,) = owner.create_nodes(1)
        os.mkdir(data := node.config["data_dir"])
        node.program = ["unshare", "--mount", "sh", "-c", MOUNT, data, *node.program]
        return owner.launcher.start().nodes

    def test_successes_give_way_before_a_submit_is_refused(self) -> None:
        self.put_code("failing", "false")
        self.ended(failure := self.submit("failing")[0])
        self.put_code("large", 'head -c 1000000 /dev/urandom > "$RESULT_FILE"')
        for _ in range(50):
            for task in self.submit("large", 50):
                self.assertEqual(self.ended(task)["state"], "complete")
        self.assertEqual(self.attention("disk_full"), [])
        self.assertEqual(self.get(f"tasks/{failure}")["state"], "error")

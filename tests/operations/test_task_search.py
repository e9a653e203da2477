"""`task list --search`, filters by end time, and the audited bulk actions."""

import json
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any

import pytest

from testkit import ProjectTest, wait_until


class TaskTest(ProjectTest):
    def request(self, method: str, path: str, body: object = None, **options: Any) -> Any:
        return self.node.call(method, f"/v1/projects/{self.project}{path}", body, **options)

    def call(self, method: str, path: str, body: object = None, **options: Any) -> dict:
        return self.ok(self.request(method, path, body, **options))

    def submit(self, code: str = "job", count: int = 1, **fields: object) -> list[str]:
        """By default, the tasks wait for a runner that never comes."""
        self.call("PUT", f"/codes/{code}", {"command": "sh"})
        tasks = [{"code": code, "pool": "nowhere", **fields}] * count
        return self.call("POST", "/tasks", {"tasks": tasks})["ids"]

    def reaches(self, task: str, state: str) -> dict:
        wait_until(state, 60, lambda: self.call("GET", f"/tasks/{task}")["state"] == state)
        return self.call("GET", f"/tasks/{task}")

    def task(self, *arguments: str) -> dict:
        return json.loads(self.bessemer("task", *arguments, "--json").stdout)

    def operator(self, *arguments: str) -> Any:
        return self.bessemer(*arguments, token=self.node.admin_token)

    def listed(self, *filters: str) -> list[str]:
        return [task["id"] for task in self.task("list", "--all", *filters)["tasks"]]

    def scoped(self, *allow: str) -> str:
        return self.call("POST", "/tokens", {"allow": allow})["token"]

    def audited(self, action: str) -> list[dict]:
        return [one for one in self.call("GET", "/audit")["records"] if one["action"] == action]


@pytest.mark.nightly("long-operations")
class Search(TaskTest):
    def test_an_empty_result_names_a_missing_code_package(self) -> None:
        self.call("PUT", "/codes/job", {"command": "true"})
        for verb in ["list"], ["failures"], ["retry", "--all"], ["cancel", "--all"]:
            note = self.bessemer("task", *verb, "--code", "jbo").stderr
            self.assertIn('function "jbo" does not exist', note)
            self.assertNotIn("not exist", self.bessemer("task", *verb, "--code", "job").stderr)

    @pytest.mark.quick
    def test_text_is_literal_and_stays_text(self) -> None:
        ids = self.submit(payload="x" + "é" * 500 + "\x1b[2J Order.4711")
        for field in "label", "key", "unique":
            ids += self.submit(**{field: "ORDER.4711"})
        self.submit(payload="order-4711")
        found = self.task("list", "--search", "order.4711")["tasks"][::-1]
        self.assertEqual([task["id"] for task in found], ids)
        fields = [task["excerpt"]["field"] for task in found]
        self.assertEqual(fields, ["payload", "label", "key", "unique"])
        self.assertEqual(found[0]["payload_preview"], "x" + "é" * 99 + "…")
        table = self.bessemer("task", "list", "--search", "order.4711").stdout
        self.assertIn("[2J Order.4711", table)
        self.assertNotIn("\x1b", table)
        self.assertIn("order-4711", self.bessemer("task", "list", "--preview").stdout)
        self.assertNotIn("payload_preview", self.task("list")["tasks"][0])
        for wrong in "", "x" * 257:
            self.bessemer("task", "list", "--search", wrong, status=2)

    @pytest.mark.quick
    def test_a_request_reads_bounded_bytes_and_only_what_the_token_may(self) -> None:
        mine = self.submit("mine", payload="4711")
        for _ in range(22):
            self.submit(count=3, payload="x" * 65_536)
        theirs = self.submit(label="4711")
        page = self.call("GET", "/tasks?search=4711")
        self.assertEqual((len(page["tasks"]), page["examined"], "next" in page), (1, 65, True))
        self.assertEqual(self.listed("--search", "4711"), theirs + mine)
        page = self.call("GET", "/tasks?search=4711", token=self.scoped("read:mine"))
        self.assertEqual(([task["id"] for task in page["tasks"]], page["examined"]), (mine, 1))

    def test_the_bodies_of_a_batch_are_searched_and_left_to_their_queue(self) -> None:
        self.call("PUT", "/codes/job", {"command": "true"})
        messages = [{"body": '{"order":17}'}, {"body": '{"order":4711}'}]
        self.call("POST", "/queues/work/messages", {"messages": messages})
        self.call("PUT", "/queues/work", {"worker": {"code": "job", "batch": 2}})
        wait_until("a task", 60, lambda: self.call("GET", "/tasks?state=complete")["tasks"])
        (task,) = self.task("list", "--search", '"order":4711')["tasks"]
        self.assertEqual(task["payload_preview"], '{"order":17}')
        self.assertEqual(self.call("POST", "/task-retries", {"tasks": [task["id"]]})["skipped"], 1)

    def test_ended_since_finds_a_task_that_was_created_earlier(self) -> None:
        self.call("PUT", "/codes/slow", {"command": "sh"})
        self.call("POST", "/codes/slow/pause")
        (slow,) = self.submit("slow", payload="exit 1", pool="default")
        (early,) = self.submit(payload="exit 1", pool="default")
        after_ms = self.reaches(early, "error")["ended_at_ms"] + 1
        when = datetime.fromtimestamp(after_ms / 1000, UTC).isoformat()
        self.call("POST", "/codes/slow/resume")
        self.reaches(slow, "error")
        self.assertEqual(self.listed("--ended-until", when), [early])
        (group,) = self.task("failures", "--ended-since", when)["groups"]
        self.assertEqual(group["example_task"], slow)
        self.assertEqual(self.task("retry", "--all", "--since", when)["matched"], 0)
        self.assertEqual(self.task("retry", "--all", "--ended-since", when)["retried"], 1)
        self.assertIn("again", self.call("GET", f"/tasks/{slow}"))

    def test_a_failure_that_outlived_the_history_quota_is_found_by_its_end(self) -> None:
        self.operator("project", "quota", self.project, "--history-tasks-max", "100")
        (failed,) = self.submit(payload="exit 1", pool="default")
        self.reaches(failed, "error")
        self.call("POST", "/task-cancellations", {"tasks": self.submit(count=150)})
        found = self.listed("--ended-since", "1h")
        self.assertEqual((len(found), found[-1]), (100, failed))

    @pytest.mark.nightly("long-python")
    def test_a_failure_behind_more_ended_tasks_than_the_index_is_read_for(self) -> None:
        (failed,) = self.submit(payload="exit 47", pool="default")
        self.reaches(failed, "error")
        for _ in range(21):
            self.submit(count=1000)
        self.assertEqual(self.task("cancel", "--all")["cancelled"], 21_000)
        (group,) = self.task("failures", "--ended-since", "1h")["groups"]
        self.assertEqual(group["example_task"], failed)
        (task,) = self.task("list", "--search", "exit 47")["tasks"]
        self.assertEqual(task["id"], failed)


class Bulk(TaskTest):
    @pytest.mark.nightly("long-operations")
    def test_cancel_spares_running_tasks_unless_they_are_named(self) -> None:
        (running,) = self.submit(payload="sleep 120", pool="default", label="bad")
        self.reaches(running, "running")
        waiting, other = self.submit(count=3, label="bad"), self.submit()
        for wrong in (
            [],
            ["--label", "bad"],
            [running, "--dry-run"],
            ["--all", "--state", "error"],
            *(["--all", flag, ""] for flag in ("--label", "--key", "--search")),
        ):
            self.bessemer("task", "cancel", *wrong, status=2)
        for tasks in [], [*waiting, "nonsense"], waiting * 334:
            self.assertEqual(
                self.request("POST", "/task-cancellations", {"tasks": tasks}).status, 400
            )
        cancel = ["cancel", "--all", "--search", "bad"]
        self.assertEqual(self.task(*cancel, "--dry-run"), {"matched": 3, "cancelled": 0})
        self.assertEqual(self.bessemer("task", *cancel).stdout, "cancelled 3 tasks\n")
        late = {"tasks": [running, *waiting], "keep_running": True}
        self.assertEqual(self.call("POST", "/task-cancellations", late)["skipped"], 4)
        (record,) = self.audited("cancel_tasks")
        detail = f"requested=3 changed=3 tasks={','.join(reversed(waiting))}"
        self.assertEqual((record["target"], record["detail"]), ("job", detail))
        self.assertEqual(self.task(*cancel, "--state", "running")["cancelled"], 1)
        self.reaches(running, "cancelled")
        self.assertEqual(self.listed("--state", "waiting"), other)

    def test_overlapping_retries_run_each_task_once(self) -> None:
        ids = self.submit(count=120)
        self.assertEqual(self.call("POST", "/task-retries", {"tasks": ids * 2})["skipped"], 120)
        self.call("POST", "/task-cancellations", {"tasks": ids})
        bodies = [{"tasks": ids, "pool": pool} for pool in ("", "", "other")]
        with ThreadPoolExecutor() as threads:
            results = list(threads.map(lambda it: self.call("POST", "/task-retries", it), bodies))
        self.assertEqual([one["changed"] + one["skipped"] for one in results], [120] * 3)
        self.assertEqual(self.call("GET", "/codes/job")["waiting"], 120)

    def test_one_forbidden_task_refuses_the_request(self) -> None:
        body = {"tasks": self.submit("mine") + self.submit("hidden")}
        reply = self.request("POST", "/task-cancellations", body, token=self.scoped("manage:mine"))
        self.assertEqual(reply.status, 403)
        self.assertNotIn("hidden", str(reply))
        self.assertEqual(self.listed("--state", "cancelled"), [])
        self.assertEqual([one["result"] for one in self.audited("cancel_tasks")], ["Forbidden"])

    @pytest.mark.nightly("long-operations")
    def test_an_error_midway_reports_what_was_changed(self) -> None:
        ids = self.submit(count=2) + self.submit(pool="private")
        self.call("POST", "/task-cancellations", {"tasks": ids})
        owner = self.operator("project", "create", "pool owner").stdout.strip()
        self.operator("pool", "set", "private", "--project-only", owner)
        retry = ["retry", "--all", "--state", "cancelled"]
        self.assertIn("retried 2 of 3", self.bessemer("task", *retry, status=1).stderr)
        failure, success = self.audited("retry_tasks")
        self.assertIn("requested=3 changed=2", success["detail"])
        self.assertNotEqual(failure["result"], "ok")
        self.operator("pool", "unset", "private")
        self.assertEqual(self.task(*retry), {"matched": 1, "retried": 1})

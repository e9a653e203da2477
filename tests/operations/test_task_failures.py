"""`bessemer task failures`, the filters of `task list`, and `task retry --all`."""

import json
import os
import pty

import pytest

from testkit import ProjectTest, wait_until

# The payload is an exit status and a message.
WORKER = 'read -r status text < "$PAYLOAD_FILE"; echo working; echo "$text" >&2; exit "$status"'


@pytest.mark.nightly("long-operations")
class Failures(ProjectTest):
    def call(self, method: str, path: str, body: object = None) -> dict:
        return self.ok(self.node.call(method, f"/v1/projects/{self.project}{path}", body))

    def run_tasks(self, *payloads: str) -> list[str]:
        self.call("PUT", "/codes/job", {"command": WORKER})
        tasks = [{"code": "job", "payload": payload} for payload in payloads]
        ids = self.call("POST", "/tasks", {"tasks": tasks})["ids"]
        self.settle()
        return ids

    def settle(self) -> None:
        path = "/tasks?state=waiting,preparing,running"
        wait_until("all tasks end", 60, lambda: not self.call("GET", path)["tasks"])

    def task(self, *arguments: str) -> dict:
        return json.loads(self.bessemer("task", *arguments, "--json").stdout)

    def listed(self, *filters: str) -> list[str]:
        return [task["id"] for task in self.task("list", *filters)["tasks"]]

    def test_grouped_listed_and_retried_by_cause(self) -> None:
        ids = self.run_tasks("1 no order 17", "1 no order 4711", "2 no order 17", "0 fine")
        common, rare = self.task("failures", "--since", "1h")["groups"]
        self.assertEqual((common["count"], rare["count"]), (2, 1))
        self.assertEqual((common["example_task"], common["last_line"]), (ids[1], "no order 4711"))
        self.assertRegex(self.bessemer("task", "failures").stdout, rf"\n{common['cause']} +2 +job")
        cause = ["--cause", common["cause"]]
        self.assertEqual(self.listed(*cause), [ids[1], ids[0]])
        self.assertEqual(self.listed("--since", "2100-01-01T00:00:00Z"), [])

        self.assertEqual(self.task("retry", "--all", "--dry-run"), {"matched": 3, "retried": 0})
        self.assertEqual(len(self.listed()), 4)
        self.call("PUT", "/codes/job", {"command": "true"})
        retried = self.bessemer("task", "retry", "--all", *cause)
        self.assertEqual(retried.stdout, "retried 2 tasks\n")
        self.settle()
        self.assertEqual(self.task("retry", "--all", *cause), {"matched": 0, "retried": 0})
        self.assertEqual(self.listed("--state", "error", "--not-retried"), [ids[2]])
        self.assertEqual(self.task("failures", "--not-retried")["groups"], [rare])
        self.assertEqual(len(self.listed("--state", "complete")), 3)

    def test_a_terminal_is_asked_and_bad_input_retries_nothing(self) -> None:
        (task,) = self.run_tasks("1 \x1b[2J<b>")
        self.assertNotIn("\x1b", self.bessemer("task", "failures").stdout)
        for wrong in (
            [],
            ["--code", "job"],
            [task, "--all"],
            [task, "--dry-run"],
            ["--all", "--state", "running"],
            ["--all", "--code", ""],
            ["--all", "--since", "soon"],
            ["--all", "--cause", "why"],
        ):
            with self.subTest(wrong):
                self.bessemer("task", "retry", *wrong, status=2)
        ours, theirs = pty.openpty()
        for end in ours, theirs:
            self.addCleanup(os.close, end)
        os.write(ours, b"n\n")
        self.bessemer("task", "retry", "--all", stdin=theirs, stderr=theirs, status=1)
        self.assertIn(b"Retry 1 task of project", os.read(ours, 4096))
        self.assertEqual(self.listed(), [task])

    def test_the_tasks_of_a_queue_worker_are_left_to_its_queue(self) -> None:
        self.call("PUT", "/codes/job", {"command": WORKER})
        settings = ["--worker", "job", "--dead-letter-queue", "dead", "--max-reservations", "1"]
        self.bessemer("queue", "create", "work", *settings)
        self.bessemer("queue", "post", "work", "1 broken")
        wait_until("it fails", 60, lambda: self.call("GET", "/task-failures")["groups"])
        self.assertEqual(self.task("retry", "--all"), {"matched": 0, "retried": 0})

    def test_commands_search_past_a_backlog(self) -> None:
        self.run_tasks("1 old")
        schedule = {"task": {"code": "job", "payload": "1 old"}, "cron": "0 0 1 1 *"}
        (schedule,) = self.call("POST", "/schedules", {"schedules": [schedule]})["ids"]
        for _ in range(3):
            self.call("POST", "/tasks", {"tasks": [{"code": "job", "delay_ms": 3_600_000}] * 700})
        self.call("POST", f"/schedules/{schedule}/run", {})
        self.settle()
        self.assertTrue(self.call("GET", "/task-failures")["partial"])
        found = self.task("failures")
        self.assertEqual((found["examined"], [g["count"] for g in found["groups"]]), (2102, [2]))
        newest, _ = self.listed("--state", "error")
        self.assertEqual(self.listed("--schedule", schedule), [newest])
        self.assertEqual(self.task("retry", "--all"), {"matched": 2, "retried": 2})

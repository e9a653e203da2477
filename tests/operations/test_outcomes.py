"""Final failures, skipped schedules, the sorted code list and run times, on a real server."""

import json
from typing import Any

import pytest

from testkit import ProjectTest, wait_until

Json = dict[str, Any]

TIMED_HANDLER = """
import time

def handler(event, context):
    start = time.monotonic()
    time.sleep(0.02)
    return (time.monotonic() - start) * 1000
"""


class OutcomesTest(ProjectTest):
    def get(self, path: str) -> Json:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def items(self, kind: str) -> list[Json]:
        return [item for item in self.get("attention")["items"] if item["kind"] == kind]

    def run_job(self, code: str) -> Json:
        """Returns its last try."""
        body = {"tasks": [{"code": code}]}
        [first] = self.ok(self.call("POST", f"{self.v1}/tasks", body))["ids"]
        return self.last_try(first)

    def last_try(self, task: str) -> Json:
        path = f"tasks/{task}?wait_ms=5000"
        wait_until("the task has ended", 60, lambda: "ended_at_ms" in self.get(path))
        found = self.get(path)
        return self.last_try(found["again"]) if "again" in found else found

    def test_only_unresolved_failures_need_attention(self) -> None:
        flaky = f"test -e {self.work}/tried || ! touch {self.work}/tried"
        for name, command in ("flaky", flaky), ("typo", "echo private; exit 1"), ("a", "true"):
            self.output("code", "upload", name, "--command", command, "--retries", "1")
        self.assertEqual(self.run_job("flaky")["state"], "complete")
        self.assertIn("tasks_failing", self.output("attention", "--check"))
        failed = self.run_job("typo")
        self.bessemer("attention", "--check", status=1)
        [item] = self.items("tasks_failed")
        self.assertEqual((item["subject"], item["count"], item["task"]), ("typo", 1, failed["id"]))
        self.assertIn("private", item["error"])
        self.assertNotIn("private", item["detail"])
        self.assertRegex(self.output("attention"), r"tasks_failed +typo +1 .*private")
        points = self.get("stats")["points"]
        self.assertEqual(sum(point["tasks_final_failures"] for point in points), 1)
        self.check_code_list()

        self.output("code", "upload", "typo", "--command", "true")
        self.output("task", "retry", "--all", "--code", "typo", "--ended-since", "24h", "--yes")
        self.assertEqual(self.items("tasks_failed"), [])
        stats = self.get("codes/typo/stats")
        self.assertEqual((stats["final_failures"], stats["unresolved_failures"]), (1, 0))

    def check_code_list(self) -> None:
        for period in [], ["--days", "2"]:
            found = json.loads(self.output("code", "list", "--sort", "failures", "--json", *period))
            counts = [(it["code"], it["failed"], it["final_failures"]) for it in found["codes"]]
            self.assertEqual(counts, [("typo", 2, 1), ("flaky", 1, 0), ("a", 0, 0)])
        shown = self.output("code", "list", "--sort", "rate")
        self.assertRegex(shown, r"\nflaky .*\ntypo .*\na +0.0/h")
        for column in "wait", "run":
            codes = self.get(f"code-stats?sort={column}")["codes"]
            means = [code.get(f"{column}_ms_mean", -1) for code in codes]
            self.assertEqual(means, sorted(means, reverse=True))
        for query in "days=32", "sort=size":
            self.assertEqual(self.call("GET", f"{self.v1}/code-stats?{query}").status, 400)
        token = self.ok(self.call("POST", f"{self.v1}/tokens", {"allow": ["read:a"]}))["token"]
        seen = self.ok(self.node.call("GET", f"{self.v1}/code-stats", None, token))
        self.assertEqual([code["code"] for code in seen["codes"]], ["a"])

    def test_a_run_time_covers_the_whole_run(self) -> None:
        (self.work / "job.py").write_text(TIMED_HANDLER)
        self.output("code", "upload", "job", "job.py", "--handler", "job.handler")
        for start in "cold", "warm":
            task = self.run_job("job")
            measured_ms = float(self.output("task", "result", task["id"]))
            self.assertGreaterEqual(task["run_ms"], round(measured_ms), start)
        listed = sum(task["run_ms"] for task in self.get("tasks")["tasks"])
        self.assertEqual(listed, self.get("codes/job/stats")["run_ms"])

    @pytest.mark.nightly("long-operations")
    def test_a_skipped_schedule_names_its_task(self) -> None:
        self.output("code", "upload", "job", "--command", "true")
        self.output("code", "pause", "job")
        options = "--name", "often", "--every-secs", "10", "--overlap", "skip"
        self.output("schedule", "create", "job", *options)
        wait_until("runs are skipped", 120, lambda: self.items("schedule_skipped"))
        [item], schedule = self.items("schedule_skipped"), self.get("schedules/often")
        self.assertEqual(item["subject"], schedule["id"])
        self.assertIn("of job (schedule often)", item["detail"])
        self.assertEqual(item["task"], schedule["running_task"])
        self.assertIn(f"skipped behind task {item['task']}", self.output("schedule", "list"))
        self.assertNotIn("last_success_at_ms", schedule)

        self.output("schedule", "update", "often", "--every-secs", "3600")
        self.output("code", "resume", "job")
        task = self.last_try(item["task"])
        schedule = json.loads(self.output("schedule", "info", "often"))
        self.assertEqual(schedule["last_success_at_ms"], task["ended_at_ms"])
        self.assertEqual(self.items("schedule_skipped"), [])

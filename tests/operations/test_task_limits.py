"""Keys and rate limits through the CLI, the API and the real placer."""

import json

import pytest

from testkit import ProjectTest, wait_until
from testkit.http import fetch


class TaskLimits(ProjectTest):
    def run_line(self, line: str) -> str:
        return self.output(*line.split()).strip()

    def get(self, path: str) -> dict:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def submit(self, *keys: str) -> list[str]:
        tasks = [{"code": "job", "key": key} for key in keys]
        return self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"]

    def assigned_at(self, task: str) -> int:
        return self.ended(task)["attempts"][0]["assigned_at_ms"]

    def test_limits_outlast_revisions_and_can_be_removed(self) -> None:
        self.put_code("job", "true")
        self.run_line("code upload job --keep-settings --rate 100/s --key-rate 5/m --key-burst 2")
        self.put_code("job", "false")
        self.run_line("code rollback job --revision 1")
        limits = {"rate": "100/s", "key_rate": "5/m", "key_burst": 2}
        self.assertEqual(self.get("codes/job")["limits"], limits)
        self.assertRegex(self.run_line("code limits job"), r"all tasks +- +100/s +10\n")
        line = "code limits job --rate none --key-rate none --max-concurrency 3 --json"
        self.assertEqual(json.loads(self.run_line(line)), {"concurrency_max": 3})
        self.run_line("code upload job --keep-settings")
        code = self.get("codes/job")
        self.assertEqual((code["revision"], code["concurrency_max"]), (5, 3))
        self.assertNotIn("limits", code)
        self.assertIn("concurrency_max=3 rate=none", json.dumps(self.get("audit")))

    @pytest.mark.nightly("long-operations")
    def test_a_concurrency_limit_lasts_until_an_upload_names_it(self) -> None:
        self.put_code("job", "true", concurrency_max=5)
        for line, limit in [
            ("limits job --max-concurrency 1", 1),
            ("upload job -- true", 1),
            ("upload job --keep-settings", 1),
            ("rollback job --revision 1", 1),
            ("upload job -- true", 1),
            ("upload job --keep-settings --drop concurrency_max", None),
            ("limits job --max-concurrency 1", 1),
            ("upload job --max-concurrency 2 -- true", 2),
            ("upload job -- true", 2),
            ("upload job --drop concurrency_max", None),
            ("rollback job", 2),
        ]:
            warnings = self.bessemer("code", *line.split()).stderr
            self.assertEqual(self.get("codes/job").get("concurrency_max"), limit, line)
            self.assertFalse(limit and "concurrency" in warnings, line)

    def test_bad_limits_and_keys_are_refused(self) -> None:
        self.put_code("job", "true")
        for limits in [{"rate": "5"}, {"rate": "0/s"}, {"burst": 2}, {"rate": "1/s", "burst": 0}]:
            self.assertEqual(self.call("PATCH", f"{self.v1}/codes/job/limits", limits).status, 400)
        self.assertEqual(self.call("PATCH", f"{self.v1}/codes/no/limits", {}).status, 404)
        self.bessemer("code", "limits", "job", "--key-concurrency", "0", status=2)
        self.bessemer("task", "submit", "job", "--key", "", status=2)
        self.assertIn("control", self.run_cli("task", "submit", "job", "--key", "a\r").stderr)

    @pytest.mark.nightly("long-operations")
    def test_a_queue_workers_backlog_does_not_stall_a_key(self) -> None:
        self.put_code("job", "true", concurrency_max=1)
        self.run_line("code pause job")
        self.ok(self.call("PUT", f"{self.v1}/queues/q", {"worker": {"code": "job"}}))
        self.ok(
            self.call("POST", f"{self.v1}/queues/q/messages", {"messages": [{"body": "a"}] * 6})
        )
        last = self.submit("a", "a")[1]
        self.run_line("code resume job")
        started = self.assigned_at(last)
        self.assertLessEqual(len(self.get(f"tasks?label=q&to_ms={started}")["tasks"]), 2)

    def test_a_waiting_task_names_its_key_and_the_holder(self) -> None:
        self.put_code("job", 'sleep "0$(cat "$PAYLOAD_FILE")"', limits={"key_concurrency": 1})
        holder = self.run_line("task submit job 60 --key acme")
        waiting, other = self.submit("acme", "other")
        self.ended(other)
        hint = f'The key "acme" is at its concurrency limit of 1, held by {holder}'
        self.assertIn(hint, self.run_line(f"task explain {waiting}"))
        self.assertRegex(self.run_line("code keys job"), r"\nacme +1 +1 +key_concurrency$")
        self.assertEqual(len(self.run_line("task list --key acme").splitlines()), 3)
        metric = f'bessemer_code_key_limited_tasks{{project="{self.project}"'
        wait_until("the metric counts it", 30, lambda: self.node.metric(metric) == 1)
        self.run_line(f"task cancel {holder}")
        self.assertEqual(self.ended(waiting)["state"], "complete")
        self.assertEqual(self.get("codes/job/keys"), {"keys": [], "total": 0})

    @pytest.mark.nightly("long-operations")
    def test_a_raised_rate_releases_the_tasks_that_wait_for_it(self) -> None:
        for flag in ["rate", "key-rate"]:
            self.put_code("job", "true", limits={"rate": "none"})
            self.run_line(f"code limits job --{flag} 1/d")
            first, *others = self.submit(*"aaaa")
            started = self.assigned_at(first)
            self.assertIn("rate limit of 1/d", self.get(f"tasks/{others[0]}/explain")["hint"])
            self.run_line(f"code limits job --{flag} 5/s")
            self.assertGreaterEqual(max(map(self.assigned_at, others)) - started, 600)

    @pytest.mark.nightly("long-operations")
    def test_other_triggers_set_a_key(self) -> None:
        self.put_code("job", "true")
        self.run_line("code invoke job --key invoked")
        self.ok(self.call("POST", f"{self.v1}/codes/job/webhook?task_key=hooked&key=secret", {}))
        self.run_line("route add POST /job --code job")
        headers = {"Bessemer-Task-Key": "routed", "Authorization": f"Bearer {self.token}"}
        fetch(self.node.url, "POST", f"/r/{self.project}/job", b"", headers)
        schedule = self.output("schedule", "create", "job", "--cron", "0 0 29 2 *", "--key", "old")
        for change in ["--label kept", "--key new"]:
            self.run_line(f"schedule update {schedule.split()[0]} {change}")
            self.run_line(f"schedule run {schedule.split()[0]}")
        keys = [task.get("key") for task in self.get("tasks")["tasks"]]
        self.assertEqual(keys, ["new", "old", "routed", "hooked", "invoked"])

"""Submitting and waiting for tasks, and what Iron's clients expect of them."""

import json

import pytest

from testkit import ProjectTest, wait_until


@pytest.mark.nightly("long-operations")
class TaskTest(ProjectTest):
    config = {"runner_stacks": ["awk-5=awk -f"]}

    def test_a_task_may_run_for_a_day_and_a_longer_timeout_names_the_quota(self):
        self.put_code("noop", "true")

        def submit(seconds):
            tasks = {"tasks": [{"code_name": "noop", "timeout": seconds}]}
            return self.call("POST", f"{self.v2}/tasks", tasks)

        def stored(response):
            return self.ended(self.ok(response)["tasks"][0]["id"])["timeout_ms"] // 1000

        self.assertEqual([stored(submit(given)) for given in (None, 3_600)], [86_400, 3_600])
        self.assertRegex(submit(86_401).body["msg"], "86400.*run_time_ms_max")
        by_cli = self.run_cli("task", "submit", "noop", "--timeout-secs", "86401")
        self.assertIn("--run-time-ms-max", by_cli.stderr)
        self.set_quota("--run-time-ms-max", "60000")
        self.assertEqual(stored(submit(None)), 60)
        self.assertEqual(submit(61).status, 400)
        queue = self.call("PUT", f"{self.v1}/queues/jobs", {"worker": {"code": "noop"}})
        self.assertNotIn("timeout_ms", self.ok(queue)["worker"])

    def test_explain_names_the_limit_of_the_project(self):
        self.put_code("noop", "true")
        self.assertEqual(
            self.cli("project", "share", self.project, "--running-max", "0").returncode, 0
        )
        task = self.output("task", "submit", "noop").strip()
        self.assertIn("project is at its concurrency limit", self.output("task", "explain", task))
        endless = self.run_cli("task", "submit", "noop", "-", stdin=b"y\n" * (1 << 20))
        self.assertEqual(endless.returncode, 2)
        self.assertIn("1 MiB", endless.stderr)

    @pytest.mark.quick
    def test_wait_names_the_retry_and_can_wait_for_the_last_one(self):
        count = 'f=$(cat "$PAYLOAD_FILE"); echo >> "$f"; tries=$(wc -l < "$f")'
        self.put_code("flaky", f'echo try; {count}; [ "$tries" -ge 3 ] || exit 9', retries=2)
        first = self.run_cli("task", "submit", "flaky", str(self.directory / "first"), "--wait")
        self.assertEqual((first.returncode, first.stdout), (9, "try\n"))
        self.assertIn("a retry follows as task", first.stderr)
        last = self.run_cli(
            "task", "submit", "flaky", str(self.directory / "last"), "--wait-retries"
        )
        self.assertEqual((last.returncode, last.stdout), (0, "try\n" * 3), last.stderr)
        self.assertEqual(last.stderr.count("waiting for its retry"), 2)

    def test_an_image_without_a_container_runner_is_waited_for(self):
        def has_reported():
            return self.ok(self.call("GET", "/2/stacks")) == ["awk-5"]

        wait_until("the runner's stacks", 30, has_reported)
        uploaded = self.run_cli("code", "upload", "app", "--image", "app:1", "--command", "echo hi")
        self.assertEqual(uploaded.returncode, 0, uploaded.stderr)
        self.assertIn("wait for one that can run image app:1", uploaded.stderr)
        self.cli("cluster", "settings", "--image-fallback", "false", status=0)
        refused = self.cli("cluster", "settings", "--image-fallback", "true")
        self.assertIn("declare a stack", refused.stderr)
        task = self.output("task", "submit", "app").strip()
        self.put_code("plain", "echo plain")
        self.assertEqual(self.output("task", "submit", "plain", "--wait"), "plain\n")
        self.assertIn("app:1 needs a container runner", self.output("task", "explain", task))
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/tasks/{task}"))["state"], "waiting")
        self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": [{"code": "app"}] * 250}))
        self.put_code("app", "echo new")
        self.assertEqual(self.output("task", "submit", "app", "--wait"), "new\n")
        self.assertEqual(self.log_of(task), "new\n")

    def test_cancelling_an_ended_task_succeeds_on_the_iron_api_and_changes_nothing(self):
        self.put_code("noop", "true")
        before = self.ended(self.output("task", "submit", "noop").strip())
        self.assertEqual(self.call("POST", f"{self.v2}/tasks/{before['id']}/cancel").status, 200)
        self.assertEqual(self.ended(before["id"]), before)
        self.assertEqual(self.call("POST", f"{self.v2}/tasks/{'0' * 24}/cancel").status, 404)

    def test_iron_pages_are_clamped(self):
        self.put_code("noop", "true")
        tasks = {"tasks": [{"code_name": "noop", "delay": 9_000}] * 120}
        self.ok(self.call("POST", f"{self.v2}/tasks", tasks))
        for query, count in [("per_page=101", 100), ("per_page=9999999999&page=1", 20)]:
            found = self.ok(self.call("GET", f"{self.v2}/tasks?{query}"))
            self.assertEqual(len(found["tasks"]), count)
        for path in [f"{self.v2}/codes", f"{self.v2}/schedules", f"{self.v3}/queues"]:
            self.ok(self.call("GET", f"{path}?per_page=500"))

    @pytest.mark.quick
    def test_a_403_says_what_is_missing(self):
        self.output("queue", "create", "q")
        member = self.ok(self.call("POST", f"{self.v1}/tokens", {"role": "member"}))["token"]
        for path, expected in [
            (f"{self.v3}/queues/q", "requires the owner role; this token has the member role"),
            (f"{self.v1}/queues/q", "requires the owner role"),
            ("/v1/projects/other/queues/q", "another project"),
            (self.v1, "requires the admin token"),
        ]:
            refused = self.node.call("DELETE", path, token=member)
            self.assertEqual(refused.status, 403)
            self.assertIn(expected, json.dumps(refused.body))

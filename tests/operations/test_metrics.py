"""/metrics and the list of what needs attention, on one cluster of three nodes and two groups."""

import json
import re
import shutil
import subprocess
import time
import urllib.parse
import urllib.request
from typing import Any

import pytest

from testkit import ClusterTest, Deadline, Node, free_ports, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver

Samples = dict[str, float]

LIMITS = {"metrics_queues_max": 10, "metrics_codes_max": 3, "metrics_projects_max": 2}
RUNNER_TOKEN = "operations-test-runner-token"
# Each name, and its label value as it is written.
HOSTILE = {
    'a"b\\c\nd} 1\n# EOF': r"a\"b\\c\nd} 1\n# EOF",
    "\x1b[2J\r\x00é": r"\\x1b[2J\\x0d\\x00é",
    r"\x1b[2J\x0d\x00é": r"\\x5cx1b[2J\\x5cx0d\\x5cx00é",
}
# Released names that promtool objects to. They cannot change, and no name may join them.
LINT_REMARKS = ['bessemer_clock_off_milliseconds use base unit "seconds" instead of "milliseconds"']
REPLICATED = re.compile(
    r"bessemer_(queue_|project_|code_|tasks_total|task_|schedule_|quota_|metrics_omitted)"
)


def fetch(address: str, accept: str = "*/*") -> tuple[str, str]:
    """The content type and the text of /metrics."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(f"http://{address}/metrics", headers={"Accept": accept})
    with opener.open(request, timeout=30) as response:
        return response.headers["Content-Type"], response.read().decode()


def parse(text: str) -> Samples:
    lines = [line.rpartition(" ") for line in text.split("\n") if line and not line.startswith("#")]
    samples = {series: float(value) for series, _, value in lines}
    assert len(samples) == len(lines), "a series is repeated"
    return samples


def scrape(node: Node) -> Samples:
    return parse(fetch(node.ops)[1])


def replicated(node: Node) -> Samples:
    return {series: value for series, value in scrape(node).items() if REPLICATED.match(series)}


def queue_path(name: str) -> str:
    return "/queues/" + urllib.parse.quote(name, safe="")


class MetricsTest(ClusterTest):
    maxDiff = None

    def call(self, method: str, path: str, body: object = None, project: str = "p") -> Any:
        """Applied exactly once, also through an election."""
        key = f"key-{time.monotonic_ns()}"

        def served() -> list[Any] | None:
            response = self.nodes[0].call(method, f"/v1/projects/{project}{path}", body, key=key)
            return [response] if response.status < 500 else None

        return self.ok(wait_until(f"{method} {path}", 60, served)[0])

    def post(self, queue: str, count: int, project: str = "p", **fields: object) -> None:
        messages = [{"body": "x", **fields}] * count
        self.call("POST", f"{queue_path(queue)}/messages", {"messages": messages}, project)

    def reserve(self, queue: str, count: int) -> list[dict[str, str]]:
        body = {"count": count, "timeout_ms": 600_000}
        found = self.call("POST", f"/queues/{queue}/reservations", body)["messages"]
        return [{"id": one["id"], "reservation_id": one["reservation_id"]} for one in found]

    def release(self, queue: str, message: dict[str, str]) -> None:
        body = {"reservation_id": message["reservation_id"]}
        self.call("POST", f"/queues/{queue}/messages/{message['id']}/release", body)

    def expect(self, expected: dict[str, float | None], nodes: list[Node] | None = None) -> None:
        """Waits until each node has these values; `None` is a series that must be absent."""
        for node in nodes or self.nodes:
            deadline = Deadline(60)
            while True:
                samples = scrape(node)
                seen = {series: samples.get(f"bessemer_{series}") for series in expected}
                if seen == expected or deadline.has_passed():
                    break
                time.sleep(0.1)
            self.assertEqual(seen, expected, f"node {node.id}")

    @pytest.mark.slow
    def test_metrics_and_attention(self) -> None:
        self.create_nodes(3, groups=2, **LIMITS, **ALLOW_LOOPBACK)
        self.token_file = self.directory / "runner.token"
        self.token_file.write_text(RUNNER_TOKEN)
        for node in self.nodes:
            node.config["runner_tokens_file"] = str(self.token_file)
            self.addCleanup(node.stop)
            node.start()
        self.wait_ready()
        self.create_project("p", queues_max=10)
        self.check_queues()
        self.check_tasks()
        self.check_attention()
        self.check_formats()
        with self.subTest("promtool"):
            self.check_promtool()
        self.check_limits()
        self.check_members()

    def check_queues(self) -> None:
        self.call("PUT", "/queues/jobs", {"dead_letter": {"queue": "dead", "max_reservations": 2}})
        self.post("jobs", 7)
        self.post("jobs", 1, delay_ms=3_600_000)
        first, second, failing = self.reserve("jobs", 3)
        self.call("POST", "/queues/jobs/acks", {"messages": [first, second]})
        self.release("jobs", failing)
        self.release("jobs", *self.reserve("jobs", 1))
        self.assertEqual(len(self.reserve("jobs", 1)), 1)
        self.post("ordered", 2, ordering_key="k")
        self.assertEqual(len(self.reserve("ordered", 2)), 1)
        self.post("short", 2, expiration_ms=1000)
        receiver = self.enterContext(Receiver())
        receiver.script("/bad", 500)
        subscribers = [{"name": name, "url": receiver.url(f"/{name}")} for name in ["good", "bad"]]
        push = {"subscribers": subscribers, "retries": 2, "retries_delay_ms": 100}
        self.call("PUT", "/queues/push", {"type": "multicast", "push": push})
        self.post("push", 1)
        for name in HOSTILE:
            self.post(name, 1)

        jobs = 'project="p",queue="jobs"'
        self.expect(
            {
                f'queue_messages{{{jobs},state="ready"}}': 3,
                f'queue_messages{{{jobs},state="reserved"}}': 1,
                f'queue_messages{{{jobs},state="delayed"}}': 1,
                f"queue_posts_total{{{jobs}}}": 8,
                f"queue_acks_total{{{jobs}}}": 2,
                f"queue_redeliveries_total{{{jobs}}}": 1,
                f"queue_dead_letters_total{{{jobs}}}": 1,
                f'queue_pushes_total{{{jobs},outcome="failed"}}': None,
                'queue_messages{project="p",queue="dead",state="ready"}': 1,
                'queue_expiries_total{project="p",queue="short"}': 2,
                'queue_oldest_message_age_seconds{project="p",queue="short"}': 0,
                'queue_pushes_total{project="p",queue="push",outcome="delivered"}': 1,
                'queue_pushes_total{project="p",queue="push",outcome="failed"}': 3,
                **{f'queue_posts_total{{project="p",queue="{it}"}}': 1 for it in HOSTILE.values()},
                'project_posts_total{project="p"}': 16,
                'project_expiries_total{project="p"}': 2,
                'project_dead_letters_total{project="p"}': 1,
                'project_pushes_total{project="p",outcome="failed"}': 3,
                'quota_used{project="p",quota="queues"}': 8,
                'quota_limit{project="p",quota="queues"}': 10,
                'metrics_omitted{kind="queue"}': 0,
            }
        )
        # Their messages are older than those of `short`, which lived for a second.
        for queue in ["jobs", "ordered"]:
            series = f'bessemer_queue_oldest_message_age_seconds{{project="p",queue="{queue}"}}'
            self.assertGreaterEqual(scrape(self.nodes[0])[series], 1)

    def create_failing_schedule(self) -> str:
        """Its code is deleted before its run, for which a slow machine gets more time."""
        for delay_ms in [1000, 5000, 30_000]:
            self.call("PUT", "/codes/gone", {"command": "true"})
            schedule = {"task": {"code": "gone"}, "start_at_ms": int(time.time() * 1000) + delay_ms}
            (created,) = self.call("POST", "/schedules", {"schedules": [schedule]})["ids"]
            self.call("DELETE", "/codes/gone")
            if self.call("GET", f"/schedules/{created}")["runs"] == 0:
                return created
        self.fail("each schedule ran before its code was deleted")

    def check_tasks(self) -> None:
        for code, command in [("good", "true"), ("bad", "false"), ("held", "true")]:
            self.call("PUT", f"/codes/{code}", {"command": command})
        self.call("POST", "/codes/held/pause")
        tasks = [{"code": code} for code in ["good", "good", "bad", "held", "held", "held"]]
        delayed = {"code": "held", "delay_ms": 3_600_000}
        ids = self.call("POST", "/tasks", {"tasks": [*tasks, delayed]})["ids"]
        self.call("POST", f"/tasks/{ids[5]}/cancel")
        self.schedule = self.create_failing_schedule()

        good, bad, held = (f'project="p",code="{code}"' for code in ["good", "bad", "held"])
        self.expect(
            {
                f'tasks_total{{{good},state="complete"}}': 2,
                f'tasks_total{{{good},state="error"}}': 0,
                f'tasks_total{{{bad},state="error"}}': 1,
                f'tasks_total{{{held},state="cancelled"}}': 1,
                f'code_tasks{{{held},state="waiting"}}': 2,
                f'code_tasks{{{held},state="delayed"}}': 1,
                f'code_tasks{{{good},state="running"}}': 0,
                f"task_final_failures_total{{{bad}}}": 1,
                f"code_unresolved_failures{{{bad}}}": 1,
                f"code_paused{{{held}}}": 1,
                f"code_oldest_waiting_task_age_seconds{{{good}}}": 0,
                f"task_run_seconds_count{{{good}}}": 2,
                f'task_run_seconds_bucket{{le="+Inf",{good}}}': 2,
                f"task_wait_seconds_count{{{bad}}}": 1,
                f"task_wait_seconds_count{{{held}}}": 0,
                'project_tasks_total{project="p",state="error"}': 1,
                'schedule_missed_runs_total{project="p"}': 1,
            }
        )

        def agreed() -> bool:
            first, *others = map(replicated, self.nodes)
            return len(first) > 100 and all(other == first for other in others)

        wait_until("all nodes export the same values, ages included", 60, agreed)

    def check_attention(self) -> None:
        def items(found: Any) -> list[tuple[str, str, int]]:
            self.assertFalse(found["partial"])
            return [(item["kind"], item["subject"], item["count"]) for item in found["items"]]

        expected = [
            ("quota", "queues", 8),
            ("dead_letters", "dead", 1),
            ("subscriber_failing", "push", 3),
            ("tasks_failing", "bad", 1),
            ("schedule_missed", self.schedule, 1),
            ("code_paused", "held", 2),
            ("tasks_failed", "bad", 1),
            ("pushes_failed", "push", 1),
        ]
        self.assertEqual(items(self.call("GET", "/attention")), expected)
        shown = self.cli("attention", "--project", "p").stdout
        self.assertRegex(shown, r"\nsubscriber_failing +push +3 +\d+ +Subscriber bad .* status 500")
        scoped = self.call("POST", "/tokens", {"allow": ["read:dead", "read:h*"]})["token"]
        found = json.loads(self.cli("attention", "--project", "p", "--json", token=scoped).stdout)
        self.assertEqual(items(found), [expected[1], expected[5]])
        self.assertEqual(self.nodes[0].call("GET", "/v1/projects/none/attention").status, 404)

    def check_formats(self) -> None:
        kind, text = fetch(self.nodes[0].ops)
        self.assertEqual(kind, "text/plain; version=0.0.4; charset=utf-8")
        self.assertIn("\n# TYPE bessemer_queue_posts_total counter\n", text)
        self.assertIn("\n# TYPE bessemer_build_info gauge\n", text)
        kind, negotiated = fetch(self.nodes[0].ops, "application/openmetrics-text;version=1.0.0")
        self.assertIn("application/openmetrics-text", kind)
        self.assertTrue(negotiated.endswith("\n# EOF\n"))
        self.assertEqual(parse(negotiated).keys(), parse(text).keys())

    def check_promtool(self) -> None:
        if not shutil.which("promtool"):
            self.skipTest("promtool is not installed")

        def remarks(address: str) -> list[str]:
            text = fetch(address)[1].encode()
            done = subprocess.run(
                ["promtool", "check", "metrics"], input=text, capture_output=True, timeout=60
            )
            # 3 is for lint remarks, 1 for text that it cannot parse.
            self.assertIn(done.returncode, [0, 3], done.stderr)
            return (done.stdout + done.stderr).decode().splitlines()

        self.assertEqual(remarks(self.leader().ops), LINT_REMARKS)
        address = f"127.0.0.1:{free_ports(1)}"
        flags = {"nodes": self.nodes[0].http, "token-file": self.token_file, "pools": "far"}
        flags |= {"name": "far", "dir": self.directory / "runner", "ops-listen": address}
        runner, log_path = self.spawn_runner(**flags), self.directory / "runner.log"
        wait_until("the runner starts", 60, lambda: "runner started" in log_path.read_text())
        self.assertIn("bessemer_runner_joins_total", parse(fetch(address)[1]))
        self.assertEqual(remarks(address), [])
        runner.terminate()
        runner.wait(60)

    def check_limits(self) -> None:
        self.create_project("large")
        self.create_project("idle")
        self.call("PUT", "/codes/fourth", {"command": "true"}, "idle")
        for number in range(10, 22):
            self.post(f"q{number}", number * 3, "large")
        self.expect(
            {
                'queue_messages{project="large",queue="q21",state="ready"}': 63,
                'queue_messages{project="large",queue="q20",state="ready"}': 60,
                # Every queue of `large` has more messages.
                'queue_messages{project="p",queue="jobs",state="ready"}': 3,
                'queue_messages{project="p",queue="short",state="ready"}': None,
                'project_messages{project="large"}': 558,
                'project_posts_total{project="large"}': 558,
                'project_messages{project="idle"}': None,
                'code_tasks{project="p",code="held",state="waiting"}': 2,
                'tasks_total{project="p",code="bad",state="error"}': 1,
                'tasks_total{project="p",code="good",state="complete"}': None,
                'metrics_omitted{kind="queue"}': 10,
                'metrics_omitted{kind="code"}': 1,
                'metrics_omitted{kind="project"}': 1,
            }
        )
        series = [
            name for name in scrape(self.nodes[0]) if name.startswith("bessemer_queue_posts_total")
        ]
        self.assertEqual(len(series), LIMITS["metrics_queues_max"])
        refused = self.cli(
            "config",
            "check",
            "--config",
            str(self.nodes[0].write_config()),
            "--metrics-codes-max=10001",
        )
        self.assertIn("metrics_codes_max must be 0 to 10000", refused.stderr)

    def check_members(self) -> None:
        first, second, third = self.nodes

        def disks() -> list[Any]:
            members = self.ok(first.call("GET", "/v1/cluster"))["members"]
            return [(member.get("disk_total_bytes"), member.get("disk_low")) for member in members]

        known = (shutil.disk_usage(self.directory).total, False)
        wait_until("every disk is reported", 60, lambda: disks() == [known] * 3)
        self.assertRegex(
            self.cli("cluster", "status").stdout, r" DISK_FREE\n.* \d+\.\dGiB\(\d+%\)\n"
        )
        healthy = {
            'peer_up{peer="1"}': None,
            'peer_up{peer="3"}': 1,
            'peer_lag_entries{peer="3"}': 0,
        }
        self.expect({**healthy, "metrics_stale_groups": 0, "disk_total_bytes": known[0]}, [first])

        third.kill()
        self.post("q21", 1, "large")
        self.expect(
            {'peer_up{peer="3"}': 0, 'project_messages{project="large"}': 559}, [first, second]
        )
        self.assertGreater(scrape(first)['bessemer_peer_last_contact_seconds{peer="3"}'], 2)
        wait_until("its disk is unknown", 60, lambda: disks() == [known, known, (None, None)])

        second.kill()
        self.expect({"metrics_stale_groups": 2, 'peer_up{peer="2"}': 0}, [first])
        self.assertEqual(replicated(first), {})

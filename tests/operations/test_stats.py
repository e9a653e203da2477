"""Statistics on three real nodes: the API, the CLI, scoped tokens, a leader kill and a restore."""

import csv
import io
import json
from typing import Any

import pytest

from recovery_support import RecoveryTest
from testkit import ADMIN_TOKEN, ClusterTest, Node, wait_until

Json = dict[str, Any]
TOTALS = ("posted", "acked", "redelivered", "tasks_complete", "tasks_failed")


class StatsTest(RecoveryTest):
    @classmethod
    def setUpClass(cls) -> None:
        cluster = ClusterTest()
        cls.addClassCleanup(cluster.doCleanups)
        cls.nodes, cls.directory = cluster.start_cluster(3), cluster.directory

    def setUp(self) -> None:
        self.project = self._testMethodName[-60:]
        self.create_project(self.project)
        self.v1, self.node = f"/v1/projects/{self.project}", self.nodes[0]

    def send(
        self, method: str, path: str, body: Json | None = None, token: str = ADMIN_TOKEN
    ) -> Json:
        return self.ok(self.node.call(method, f"{self.v1}/{path}", body, token))

    def output(self, *arguments: str) -> str:
        result = self.cli(*arguments, "--project", self.project)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def run_task(self, code: str, command: str = "true") -> None:
        self.output("code", "upload", code, "--command", command)
        [task] = self.send("POST", "tasks", {"tasks": [{"code": code}]})["ids"]
        path = f"tasks/{task}?wait_ms=5000"
        wait_until("the task has ended", 60, lambda: "ended_at_ms" in self.send("GET", path))

    def use_queue(self) -> None:
        """Posts 5 messages, and leaves 2 ready, 1 redelivered and reserved, and 1 delayed."""
        messages = [{"body": "now"}] * 4 + [{"body": "later", "delay_ms": 3_600_000}]
        self.send("POST", "queues/jobs/messages", {"messages": messages})
        self.send("POST", "queues/jobs/reservations", {"delete": True})
        [held] = self.send("POST", "queues/jobs/reservations", {})["messages"]
        release = {"reservation_id": held["reservation_id"]}
        self.send("POST", f"queues/jobs/messages/{held['id']}/release", release)
        self.send("POST", "queues/jobs/reservations", {"timeout_ms": 3_600_000})

    def numbers(self, node: Node) -> list[Any]:
        """What a node reports, without the values that change with time."""
        self.node = node
        activity = self.send("GET", "queues/jobs")["activity"]
        points = self.send("GET", "stats?range=day")["points"]
        return [
            [activity[name] for name in TOTALS[:3]],
            [sum(point[name] for point in points) for name in TOTALS],
            self.send("GET", "usage")["days"],
        ]

    def test_a_queue_has_states_an_age_and_counters(self) -> None:
        self.send("PUT", "queues/jobs", {"dead_letter": {"queue": "dead"}})
        self.assertNotIn("oldest_age_ms", self.send("GET", "queues/jobs"))
        self.use_queue()
        queue = json.loads(self.output("queue", "info", "jobs"))
        [entry] = self.send("GET", "queues?counts=true&prefix=jobs")["queues"]
        for found in queue, entry:
            states = [found[name] for name in ("size", "ready", "reserved", "delayed")]
            self.assertEqual(states, [4, 2, 1, 1])
            self.assertEqual([found["activity"][name] for name in TOTALS[:3]], [5, 1, 1])
        self.assertEqual((entry["type"], entry["dead_letter_queue"]), ("pull", "dead"))
        self.assertEqual(self.send("GET", "queues?prefix=jobs")["queues"], [{"name": "jobs"}])
        age = queue["oldest_age_ms"]
        wait_until("it ages", 30, lambda: self.send("GET", "queues/jobs")["oldest_age_ms"] > age)
        listed_long = self.output("queue", "list", "--long")
        self.assertRegex(listed_long, r"jobs +4 +1 +1 +2 +\d\S*s +0 +no +0\n")

        for name, count, step_ms in ("hour", 240, 15_000), ("day", 96, 900_000):
            stats = self.send("GET", f"stats?range={name}")
            last = stats["now_ms"] // step_ms * step_ms
            times = [point["at_ms"] for point in stats["points"]]
            self.assertEqual(times, list(range(last - (count - 1) * step_ms, last + 1, step_ms)))
            backlog = [point["messages"] for point in stats["points"]]
            self.assertEqual((backlog[0], backlog[-1], stats["current"]["messages"]), (0, 4, 4))
        self.assertRegex(self.output("stats"), r"\nposted +5 +5 +5\nacked +1 +1 +1\n")

    def test_usage_outlives_a_code_and_exports_as_csv(self) -> None:
        formula = '=1+1,"x"'
        self.run_task("slow", "sleep 0.2")
        self.run_task("slow", "exit 1")
        self.run_task(formula)
        stats = json.loads(self.output("code", "stats", "slow", "--days", "3", "--json"))
        self.assertEqual((stats["complete"], stats["error"], len(stats["days"])), (1, 1, 3))
        self.assertGreaterEqual(stats["run_ms"], 200)
        percentiles = [stats[f"run_ms{name}"] for name in ("_p50", "_p95", "_p99", "")]
        self.assertEqual(percentiles, sorted(percentiles))
        self.assertRegex(self.output("code", "stats", "slow"), r"\n1 +1 +0 +0\n")

        self.send("DELETE", "codes/slow")
        self.assertEqual(self.node.call("GET", f"{self.v1}/codes/slow/stats").status, 404)
        rows = list(csv.DictReader(io.StringIO(self.output("usage", "--csv"))))
        self.assertEqual({row["code"] for row in rows}, {f"'{formula}", "slow"})
        run_ms = sum(int(row["run_ms"]) for row in rows if row["code"] == "slow")
        self.assertEqual(run_ms, stats["run_ms"])
        self.assertNotIn(formula, self.output("usage", "--code", "slow"))
        past = self.output("usage", "--to", "2001-01-01", "--json")
        self.assertEqual(json.loads(past), {"days": []})

    def test_a_scoped_token_pages_through_its_own_codes_only(self) -> None:
        for code in "a.mine", "b-other", "c.mine", "d-other":
            self.run_task(code)
        token = self.send("POST", "tokens", {"allow": ["read:*.mine"]})["token"]
        first = self.send("GET", "usage?per_page=1", token=token)
        last = self.send("GET", f"usage?per_page=1&previous={first['next']}", token=token)
        codes = [row["code"] for row in first["days"] + last["days"]]
        self.assertEqual((codes, last.get("next")), (["a.mine", "c.mine"], None))
        self.assertEqual(self.send("GET", "codes/a.mine/stats", token=token)["complete"], 1)
        for path in "stats", "usage?code=b-other", "codes/b-other/stats", "codes/none/stats":
            self.assertEqual(self.node.call("GET", f"{self.v1}/{path}", None, token).status, 403)

    def test_bad_parameters_are_named(self) -> None:
        for path, word in [
            ("stats?range=week", "hour, day"),
            ("usage?from=2030-02-30", "from"),
            ("usage?to=2030-1-1", "to"),
            ("usage?from=1969-12-31", "from"),
            ("usage?from=2030-01-02&to=2030-01-01", "after"),
            ("usage?per_page=1001", "per_page"),
            ("usage?previous=x", "previous"),
            ("codes/a/stats?days=401", "days"),
        ]:
            with self.subTest(path):
                response = self.node.call("GET", f"{self.v1}/{path}")
                self.assertEqual(response.status, 400)
                self.assertIn(word, str(response.body))
        self.assertEqual(self.send("GET", f"usage?code=a&previous={2**64 - 1}.a"), {"days": []})

    @pytest.mark.slow
    def test_numbers_survive_a_leader_kill_and_a_restore(self) -> None:
        self.use_queue()
        self.run_task("job")
        leader = self.leader()
        before = self.numbers(leader)
        self.assertEqual(before[:2], [[5, 1, 1], [5, 1, 1, 1, 0]])
        leader.kill()
        others = [node for node in self.nodes if node is not leader]
        self.wait_ready(others)
        self.assertEqual([self.numbers(node) for node in others], [before] * 2)
        self.send("POST", "queues/jobs/messages", {"messages": [{"body": "more"}]})
        leader.start()
        self.wait_ready()
        after = [[6, 1, 1], [6, 1, 1, 1, 0], before[2]]
        self.assertEqual([self.numbers(node) for node in self.nodes], [after] * 3)

        backup = str(self.directory / "stats.backup")
        self.assertEqual(self.cli("backup", "create", backup).returncode, 0)
        [restored] = self.create_nodes(1)
        self.restore(restored, backup)
        restored.start()
        self.wait_ready()
        self.assertEqual(self.numbers(restored), after)

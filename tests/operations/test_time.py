"""Wrong clocks and lost quorums on real nodes: expiry, the clock rewind, and the runner lease."""

import signal
import time

import pytest

from testkit import ClusterTest, wait_until

DAY_S = 86_400
QUEUE = "/v1/projects/p/queues/q"


@pytest.mark.nightly("long-operations")
class ClockTest(ClusterTest):
    def restart_with_clocks_ahead(self, seconds):
        for node in self.nodes:
            node.kill()
            node.shift_clock(seconds * 10**9)
        for node in self.nodes:
            node.start()
        self.wait_ready()

    def log_time_ahead_s(self):
        """After a write, so that log time is current."""
        node = self.nodes[0]
        self.ok(node.call("PUT", QUEUE, {}))
        return self.ok(node.call("GET", "/v1/cluster"))["log_time_ms"] / 1000 - time.time()

    def test_clocks_that_were_ahead_leave_a_trace_and_can_be_rewound(self):
        self.create_nodes()
        self.restart_with_clocks_ahead(0)
        self.create_project()
        node = self.nodes[0]
        self.ok(node.call("PUT", QUEUE, {"message_expiration_ms": 7 * DAY_S * 1000}))
        self.ok(node.call("POST", f"{QUEUE}/messages", {"messages": [{"body": "x"}] * 5}))

        self.restart_with_clocks_ahead(8 * DAY_S)
        wait_until("log time jumps", 60, lambda: self.log_time_ahead_s() > 7 * DAY_S, 0.2)
        self.assertEqual(node.metric("bessemer_messages_expired_total"), 5)
        self.assertRegex(node.log(), r'messages expired.*queue="q" count=5')
        self.assertTrue(any("log time jumps forward" in each.log() for each in self.nodes))

        self.restart_with_clocks_ahead(0)
        offset = "bessemer_log_time_offset_seconds"
        wait_until("the metric shows it", 60, lambda: node.metric(offset) > 7 * DAY_S, 0.2)
        status, text = node.ops_get("/readyz")
        self.assertEqual(status, 200)
        self.assertIn("rewind-clock", text)
        wait_until("a warning", 60, lambda: "rewind-clock" in node.log(), 0.2)

        wait_until("a rewind", 60, lambda: self.cli("cluster", "rewind-clock").returncode == 0, 0.5)
        self.assertLess(abs(self.log_time_ahead_s()), 600)
        self.restart_with_clocks_ahead(0)
        self.assertLess(abs(self.log_time_ahead_s()), 600)
        self.assertNotIn("rewind-clock", node.ops_get("/readyz")[1])


@pytest.mark.slow
class LeaseTest(ClusterTest):
    def start_task(self, *settings):
        """Runs a task without a grace on node 1, the only runner, then pauses the other nodes."""
        runner, *others = self.create_nodes(runner_slots=0)
        runner.config["runner_slots"] = 1
        for node in self.nodes:
            node.start()
        self.wait_ready()
        self.assertEqual(self.cli("cluster", "settings", *settings).returncode, 0)
        self.create_project()
        script = self.directory / "wait.sh"
        script.write_text("sleep 100\n")
        # As the admin: the use of a project token adds a log entry that is not a renewal.
        options = "--project", "p", "--disconnect-grace-secs", "0"
        self.cli("code", "upload", "wait", str(script), *options, status=0)
        tasks = {"tasks": [{"code": "wait"}]}
        (self.task,) = self.ok(runner.call("POST", "/v1/projects/p/tasks", tasks))["ids"]
        wait_until(
            "the task runs", 60, lambda: self.attempts() and self.attempts()[0].get("started_at_ms")
        )
        # The setting applies from the next renewal, and renewals are all that the log gets now.
        renewed = runner.metric("bessemer_applied_index") + 3
        wait_until("renewals", 60, lambda: runner.metric("bessemer_applied_index") >= renewed)
        for node in others:
            node.process.send_signal(signal.SIGSTOP)
        return runner, others

    def resume(self, nodes):
        for node in nodes:
            node.process.send_signal(signal.SIGCONT)
        self.wait_ready()

    def attempts(self):
        task = self.ok(self.nodes[0].call("GET", f"/v1/projects/p/tasks/{self.task}"))
        return task.get("attempts", [])

    @pytest.mark.nightly("long-operations")
    def test_a_task_that_loses_its_lease_says_why(self):
        runner, others = self.start_task()
        wait_until("the log says why", 60, lambda: "runner's lease expired" in runner.log(), 0.2)
        self.assertIn("cannot renew the runner's lease", runner.log())
        self.resume(others)
        wait_until("a second attempt", 60, lambda: len(self.attempts()) == 2, 0.2)
        self.assertIn("lease expired", self.attempts()[0]["lost_reason"])

    def test_a_longer_lease_outlasts_the_loss_of_quorum(self):
        runner, others = self.start_task("--lease-ms", "90000")
        time.sleep(13)  # The length of the outage: more than the default lease and its margin.
        self.resume(others)
        self.assertNotIn("lease expired", runner.log())
        self.assertEqual([attempt["lost"] for attempt in self.attempts()], [False])

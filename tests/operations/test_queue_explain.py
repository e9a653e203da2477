"""`bessemer queue explain`, `unblock` and `routes` against a real node."""

import json
from typing import Any

import pytest

from testkit import ProjectTest, free_ports, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver, hang


class QueueTest(ProjectTest):
    config = {**ALLOW_LOOPBACK, "runner_slots": 2}

    def api(self, method: str, path: str, body: Any = None) -> Any:
        return self.ok(self.call(method, f"{self.v1}/{path}", body))

    def post(self, count: int, **fields: Any) -> list[str]:
        messages = [{"body": "x", **fields}] * count
        return self.api("POST", "queues/q/messages", {"messages": messages})["ids"]

    def reserve(self) -> dict[str, Any]:
        return self.api("POST", "queues/q/reservations", {"timeout_ms": 600_000})["messages"][0]

    def causes(self) -> dict[str, Any]:
        return {one["kind"]: one for one in self.api("GET", "queues/q/explanation")["causes"]}

    def wait_for(self, kind: str, text: str) -> None:
        wait_until(kind, 30, lambda: text in self.causes().get(kind, {}).get("detail", ""))

    def scoped(self, *allow: str) -> str:
        return self.api("POST", "tokens", {"name": "scoped", "allow": allow})["token"]


class ExplainTest(QueueTest):
    def test_attention_notes_the_scope_of_the_token(self) -> None:
        note = self.bessemer("attention", token=self.scoped("read:q")).stderr
        self.assertIn("only part of the project", note)
        for token in self.token, self.scoped("read:*"):
            self.assertEqual(self.bessemer("attention", token=token).stderr, "")

    def test_a_blocked_group_is_named_and_unblocked(self) -> None:
        self.api("PUT", "queues/q", {"fifo": True})
        self.assertEqual(self.output("queue", "explain", "q"), "the queue is empty\n")
        ids = self.post(300, ordering_key="k\x1b[2J")
        held = self.reserve()
        queue = self.api("GET", "queues/q")
        self.assertEqual((queue["ready"], queue["blocked"]), (299, 299))
        self.assertEqual(list(self.causes()), ["blocked", "in_flight"])
        text = self.output("queue", "explain", "q")
        self.assertIn(f"Message {ids[0]} blocks 299 messages", text)
        self.assertNotIn("\x1b", text)

        unblock = ("queue", "unblock", "q", ids[0])
        self.bessemer(*unblock, status=2)
        self.assertIn("no dead-letter queue", self.run_cli(*unblock, "--dead-letter").stderr)
        refused = self.run_cli(*unblock, "--delete", token=self.scoped("consume:q"))
        self.assertIn("manage", refused.stderr)
        self.bessemer(*unblock, "--release")
        late = self.run_cli("queue", "ack", "q", ids[0], "--reservation-id", held["reservation_id"])
        self.assertNotEqual(late.returncode, 0)
        self.assertEqual(self.reserve()["id"], ids[0])
        self.api("PUT", "queues/q", {"dead_letter": {"queue": "dead"}})
        self.bessemer(*unblock, "--dead-letter")
        origin = self.api("GET", f"queues/dead/messages/{ids[0]}")["dead_letter"]
        self.assertEqual((origin["queue"], origin["reason"]), ("q", "manual"))
        self.assertIn("dead_letters (needs action)", self.output("queue", "explain", "dead"))
        self.bessemer("queue", "unblock", "q", self.reserve()["id"], "--delete")
        self.assertEqual(self.reserve()["id"], ids[2])
        self.assertIn(f"message={ids[1]} action=delete", json.dumps(self.api("GET", "audit")))
        middle = self.bessemer("queue", "unblock", "q", ids[9], "--delete")
        self.assertIn("an older message blocks", middle.stderr)
        self.assertIn("ready (dead letter)", self.output("search", ids[0]))

    def test_pause_delay_and_burial(self) -> None:
        self.post(2, ordering_key="k")
        self.post(1, delay_ms=600_000)
        self.assertNotIn("last 0 seconds", self.causes()["no_consumer"]["detail"])
        self.assertEqual(list(self.causes()), ["no_consumer", "blocked", "delayed"])
        held = self.reserve()
        self.bessemer("queue", "bury", "q", held["id"], "--reservation-id", held["reservation_id"])
        self.bessemer("queue", "pause", "q")
        self.assertEqual(list(self.causes()), ["queue_paused", "blocked", "buried", "delayed"])
        self.assertIn("It is buried", self.causes()["blocked"]["detail"])
        self.assertEqual(self.call("GET", f"{self.v1}/queues/none/explanation").status, 404)

    def test_each_obstacle_of_a_worker(self) -> None:
        self.put_code("w", "sleep 600", concurrency_max=1)
        self.api("PUT", "queues/q", {"worker": {"code": "w", "pool": "gpu"}})
        self.post(5)
        self.assertEqual(self.causes()["no_runner"]["subject"], "gpu")
        self.bessemer("code", "pause", "w")
        self.api("PUT", "queues/q", {"worker": {"code": "w"}})
        wait_until("the node's runner", 30, lambda: list(self.causes()) == ["code_paused"])
        self.assertIn("holds back 5 messages", self.output("attention"))
        hidden = self.output("queue", "explain", "q", token=self.scoped("read:q"))
        self.assertTrue(hidden.startswith("unknown:") and "paused" not in hidden, hidden)
        self.cli("cluster", "pause", "--tasks", status=0)
        self.bessemer("code", "resume", "w")
        self.assertEqual(list(self.causes()), ["cluster_paused"])
        self.cli("cluster", "resume", "--tasks", status=0)
        self.wait_for("limit", "concurrency limit of 1")
        self.put_code("w", "sleep 600", concurrency_max=9)
        self.wait_for("runners_busy", "2 slots")
        self.api("DELETE", "codes/w")
        self.assertIn("code_missing", self.causes())
        for task in self.api("GET", "tasks")["tasks"]:
            self.bessemer("task", "cancel", task["id"])

    def test_a_failing_and_a_limited_worker(self) -> None:
        self.put_code("w", "false", retry_delay_ms=600_000)
        self.bessemer("code", "limits", "w", "--rate", "1/h")
        self.api("PUT", "queues/q", {"worker": {"code": "w"}})
        first, _ = self.post(2)
        self.wait_for("retrying", first)
        self.assertIn("rate limit of 1/h", self.causes()["limit"]["detail"])
        self.assertIn("queue redrive", self.bessemer("task", "retry", "--all", "-y").stderr)

    def test_a_failing_subscriber(self) -> None:
        subscriber = {"name": "billing", "url": f"http://127.0.0.1:{free_ports(1)}/?key=secret"}
        for kind in ("multicast", "unicast"):
            self.api("PUT", "queues/q", {"type": kind, "push": {"subscribers": [subscriber]}})
            self.post(1)
            self.wait_for("subscriber_failing", "Subscriber billing failed")
            self.assertNotIn("secret", json.dumps(self.causes()))
            self.api("DELETE", "queues/q")

    def test_a_failed_push_is_found_in_its_empty_queue(self) -> None:
        subscriber = f"--subscriber=s=http://127.0.0.1:{free_ports(1)}/"
        self.bessemer("queue", "create", "q", subscriber, "--retries=0", "--error-queue=errors")
        self.post(1, body="order-8888")
        wait_until("the push has failed", 30, lambda: not self.causes())
        self.assertRegex(self.output("search", "order-8888"), r"message +q +\d+ +failed")
        self.assertRegex(self.bessemer("queue", "explain", "q").stderr, r'failed`\n.*"errors"')

    def test_routes_within_the_scope_of_the_token(self) -> None:
        self.put_code("w", "true")
        self.put_code("first", "true", on_success={"queue": "q"})
        self.api("PUT", "queues/q", {"worker": {"code": "w"}, "dead_letter": {"queue": "dead"}})
        self.api("PUT", "queues/other", {"dead_letter": {"queue": "q"}})
        self.bessemer("route", "add", "POST", "/orders", "--queue", "q")

        def routes(**options: Any) -> list[str]:
            lines = self.output("queue", "routes", "q", **options).splitlines()[1:]
            return [" ".join(line.split()) for line in lines]

        inbound = [
            "in route - - POST /orders",
            "in on_success - first -",
            "in dead_letter other - -",
        ]
        outbound = ["out worker - w -", "out dead_letter dead - -"]
        self.assertEqual(routes(), inbound + outbound)
        self.assertEqual(routes(token=self.scoped("read:q")), outbound)


@pytest.mark.nightly("long-operations")
class Capacity(QueueTest):
    config = {**QueueTest.config, "task_memory_total_bytes": 2000 << 20}

    def feed_worker(self, command: str = "true", **settings: Any) -> None:
        self.put_code("w", command, **settings)
        self.api("PUT", "queues/q", {"worker": {"code": "w"}})
        self.addCleanup(self.call, "DELETE", f"{self.v1}/queues/q")
        self.post(2)

    def feed_subscriber(self, **settings: Any) -> None:
        url = self.enterContext(Receiver()).script("/", hang, hang)
        self.api(
            "PUT", "queues/q", {"push": {"subscribers": [{"name": "s", "url": url, **settings}]}}
        )
        self.addCleanup(self.call, "DELETE", f"{self.v1}/queues/q")
        self.post(2)

    def test_the_limit_of_the_project(self) -> None:
        self.cli("project", "share", self.project, "--running-max", "0", status=0)
        self.feed_worker()
        self.wait_for("limit", "The project is at its concurrency limit of 0")

    def test_the_limit_of_a_subscriber(self) -> None:
        self.feed_subscriber(concurrency=1)
        self.wait_for("subscriber_limit", "Subscriber s is at its concurrency limit of 1")

    def test_a_missing_egress_address(self) -> None:
        body = {"addresses": ["203.0.113.10"]}
        self.ok(self.node.call("POST", "/v1/egress/assign", {"project": self.project, **body}))
        self.ok(self.node.call("POST", "/v1/egress/release", body))
        for feed in self.feed_worker, self.feed_subscriber:
            feed()
            self.wait_for("egress", "must use an egress address, and has none")
            self.api("DELETE", "queues/q")

    def test_an_image_without_a_container_runner(self) -> None:
        self.feed_worker(image="app:1")
        self.wait_for("no_runner", "app:1 needs a container runner")

    def test_memory_that_no_runner_has_or_has_free(self) -> None:
        self.feed_worker(memory_mib=2001)
        self.wait_for("no_runner", "2001 MiB of memory fits no runner")
        self.put_code("w", "sleep 600", memory_mib=1500)
        self.wait_for("runners_busy", "waits for 1500 MiB of memory")
        self.bessemer("code", "pause", "w")
        self.bessemer("task", "cancel", "--all", "--state", "preparing,running")

    def test_a_drained_runner(self) -> None:
        wait_until("the node's runner", 30, lambda: "node-1" in self.cli("runner", "list").stdout)
        self.addCleanup(self.cli, "runner", "undrain", "node-1")
        self.cli("runner", "drain", "node-1", status=0)
        self.feed_worker()
        self.wait_for("no_runner", "Drained runners in pool default: 1 of 1")

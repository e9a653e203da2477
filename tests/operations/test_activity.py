"""A queue's consumers and history, and the last use of credentials, on real nodes."""

import json
from typing import Any

import pytest

import sqs_support
from beanstalkd_support import BeanstalkdTest
from testkit import ClusterTest, wait_until


@pytest.mark.nightly("long-operations")
class OneNode(BeanstalkdTest):
    def new_token(self, name: str, **rights: Any) -> dict[str, Any]:
        body = {"name": name, **(rights or {"role": "member"})}
        return self.http("POST", f"{self.v1}/tokens", body)

    def consumers(self, count: int) -> list[dict[str, Any]]:
        def listed() -> Any:
            found = self.http("GET", f"{self.v1}/queues/q/consumers")["consumers"]
            return len(found) >= count and found

        return wait_until(f"{count} consumers", 60, listed)

    def test_empty_and_parked_polls_count_on_each_protocol(self) -> None:
        self.http("PUT", f"{self.v1}/queues/q", {})
        self.assertIn("no poll is recorded since", self.bessemer("queue", "consumers", "q").stderr)
        created = self.new_token("mail\x1b[2J")
        token = created["token"]
        for api in (self.v1, self.v3):
            self.ok(self.node.call("POST", f"{api}/queues/q/reservations", {}, token))
        self.bessemer("queue", "post", "q", "a")
        self.bessemer("queue", "follow", "q", "--count", "1", token=token)
        parked = self.connect(token)
        parked.call("watch q")
        parked.send("reserve")

        found = self.consumers(4)
        protocols = [one["protocol"] for one in found]
        self.assertCountEqual(protocols, ["native", "ironmq", "grpc", "beanstalkd"])
        self.assertEqual(
            {(one["actor"], one["name"], one["address"], one["active"]) for one in found},
            {(f"token:{created['id']}", created["name"], "127.0.0.1", True)},
        )
        self.assertEqual(self.output("queue", "consumers", "q").count("mail\\x1b[2J"), 4)

        scoped = self.new_token("scoped", allow=["read:q"])["token"]
        hidden = json.loads(self.output("queue", "consumers", "q", "--json", token=scoped))
        self.assertEqual(
            {(one["actor"], one["name"], one["address"]) for one in hidden["consumers"]},
            {("token", "", "")},
        )

    def test_history_counts_one_queue(self) -> None:
        self.bessemer("queue", "post", "q", "a", "b", "c")
        self.bessemer("queue", "post", "other", "d")
        self.bessemer("queue", "reserve", "q", "--delete")
        for span, steps in (("hour", 240), ("day", 96)):
            history = json.loads(self.output("queue", "stats", "q", "--range", span, "--json"))
            points = history["points"]
            sums = [sum(point[field] for point in points) for field in ("posted", "acked")]
            self.assertEqual((len(points), sums, points[-1]["messages"]), (steps, [3, 1], 2))
        self.assertRegex(self.output("queue", "stats", "q"), r"\nposted +3 +3 +3\n")
        for path, status in (("q/stats?range=week", 400), ("x/stats", 404), ("x/consumers", 404)):
            self.assertEqual(self.call("GET", f"{self.v1}/queues/{path}").status, status, path)

    def test_only_the_long_list_of_tokens_has_times(self) -> None:
        self.new_token("spare")
        self.assertRegex(self.output("token", "list", "--long"), r"spare +\S+Z +never ")
        self.assertRegex(self.output("token", "list"), r"^ID +ROLE +NAME +EXPIRES_AT_MS\n")


@pytest.mark.nightly("long-operations")
class ThreeNodes(ClusterTest):
    def test_a_stopping_node_reports_what_it_saw(self) -> None:
        sqs_support.start_nodes(self, 3, runner_slots=0)
        token, leader = self.create_project("p"), self.leader()
        entry, other = (node for node in self.nodes if node is not leader)
        key, unused = (sqs_support.create_key(leader, "p", name=name) for name in ("app", "spare"))
        operator = self.ok(leader.call("POST", "/v1/cluster/tokens", {"name": "ops"}))["token"]

        self.ok(entry.call("GET", "/v1/cluster", None, operator))
        self.ok(entry.call("PUT", "/v1/projects/p/queues/q", {}, token))
        url = sqs_support.call_json(entry.url, key, "GetQueueUrl", {"QueueName": "q"}).json()
        wrong = sqs_support.Key(unused.id, key.secret, key.account)
        for signer, status in ((wrong, 403), (key, 200)):
            reply = sqs_support.call_json(entry.url, signer, "ReceiveMessage", url)
            self.assertEqual(reply.status, status)
        entry.stop()
        entry.start()
        self.wait_ready()

        for node in (entry, other):
            listed = self.ok(node.call("GET", "/v1/projects/p/queues/q/consumers"))["consumers"]
            seen = [(one["actor"], one["name"], one["protocol"]) for one in listed]
            self.assertEqual(seen, [(f"access_key:{key.id}", "app", "sqs")])
            for path in ("/v1/projects/p/tokens", "/v1/cluster/tokens"):
                (one,) = self.ok(node.call("GET", path))["tokens"]
                self.assertGreaterEqual(one["last_used_at_ms"], one["created_at_ms"])
        keys = self.cli("access-key", "list", "--long", "--project", "p", status=0).stdout
        self.assertRegex(keys, r"app +\S+Z +\S+Z ")
        self.assertRegex(keys, r"spare +\S+Z +never ")

"""Project quotas on real nodes: the rate limit, idempotency keys, and `extend`."""

import json

import pytest

from testkit import ClusterTest

QUEUE = "/v1/projects/p/queues/q"


def messages(count):
    return {"messages": [{"body": "x"}] * count}


class QuotaTest(ClusterTest):
    def setUp(self):
        self.start_cluster()
        self.token = self.create_project()

    def quota(self, *options):
        result = self.cli("project", "quota", "p", *options)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    @pytest.mark.nightly("long-operations")
    def test_a_rate_limit_holds_on_every_node_and_api_until_it_is_removed(self):
        self.assertRegex(self.quota(), r"posts_per_s +- +unlimited")
        self.assertRegex(self.quota("--posts-per-s-max", "1"), r"posts_per_s +- +1\n")
        self.create_project("other")
        first, second, third = self.nodes
        second.kill()
        second.start()  # It reads the limit from its state or its log.
        self.wait_ready()
        # This batch uses the limit of the next 1,000 s.
        self.ok(first.call("POST", f"{QUEUE}/messages", messages(1000)))
        self.wait_ready()
        transaction = {"commands": [{"post": {"queue": "q", **messages(1)}}]}
        for node in self.nodes:
            refused = node.call("POST", f"{QUEUE}/messages", messages(1))
            self.assertEqual((refused.status, refused.body["code"]), (429, "RateLimited"))
            self.assertEqual(
                node.call("POST", "/v1/projects/p/transactions", transaction).status, 429
            )
            iron = node.call("POST", "/3/projects/p/queues/q/messages", messages(1), self.token)
            self.assertEqual(iron.status, 503)
            self.assertIn("rate limit", iron.body["msg"])
            self.assertEqual(node.metric("bessemer_rate_limited_requests_total"), 3)
        self.ok(third.call("POST", f"{QUEUE}/reservations", {"count": 100, "delete": True}))
        self.ok(third.call("POST", "/v1/projects/other/queues/q/messages", messages(1000)))
        self.assertRegex(self.quota("--posts-per-s-max", "0"), r"messages +900 +10000000")
        self.wait_ready()
        for node in self.nodes:
            self.ok(node.call("POST", f"{QUEUE}/messages", messages(1)))

    def test_a_full_quota_of_keys_blocks_only_new_work(self):
        node = self.nodes[0]
        self.quota("--retry-keys-max", "1")
        self.ok(node.call("POST", f"{QUEUE}/messages", messages(2), key="first"))
        self.assertEqual(
            node.call("POST", f"{QUEUE}/messages", messages(1), key="next").status, 429
        )
        one, other = self.ok(node.call("POST", f"{QUEUE}/reservations", {"count": 2}, key="r"))[
            "messages"
        ]
        ack = {"messages": [{"id": one["id"], "reservation_id": one["reservation_id"]}]}
        for _ in range(2):
            self.assertEqual(
                self.ok(node.call("POST", f"{QUEUE}/acks", ack, key="a"))["deleted"], 1
            )
        held = {"reservation_id": other["reservation_id"]}
        self.ok(node.call("POST", f"{QUEUE}/messages/{other['id']}/release", held, key="l"))
        token = self.ok(node.call("POST", "/v1/projects/p/tokens", {"role": "reader"}, key="t"))
        self.ok(node.call("DELETE", f"/v1/projects/p/tokens/{token['id']}", key="v"))
        posted = self.cli("queue", "post", "q", "from the CLI", "--project", "p", token=self.token)
        self.assertEqual(posted.returncode, 0, posted.stderr)
        self.assertEqual(json.loads(self.quota("--json"))["usage"]["retry_keys"], 1)
        self.ok(node.call("PATCH", "/v1/projects/p", {"quota": {"retry_keys_max": 2}}, key="q"))
        self.ok(node.call("POST", f"{QUEUE}/messages", messages(1), key="next"))

    def test_extend_is_no_delivery(self):
        node = self.nodes[0]
        self.ok(node.call("POST", f"{QUEUE}/messages", messages(1)))
        (message,) = self.ok(node.call("POST", f"{QUEUE}/reservations", {}))["messages"]
        held = {"reservation_id": message["reservation_id"]}
        path = f"{QUEUE}/messages/{message['id']}"
        self.ok(node.call("POST", f"{path}/extend", held))
        extend = {"extend": {"queue": "q", "id": message["id"], **held}}
        done = self.ok(node.call("POST", "/v1/projects/p/transactions", {"commands": [extend]}))
        self.assertEqual(done["outcomes"], [{"extend": {}}])
        arguments = ["q", message["id"], "--reservation-id", message["reservation_id"]]
        result = self.cli("queue", "extend", *arguments, "--project", "p", token=self.token)
        self.assertEqual(result.stdout, "extended\n", result.stderr)
        self.assertEqual(self.ok(node.call("GET", path))["reserved_count"], 1)
        self.assertEqual(node.call("POST", f"{path}/extend", {**held, "timeout_ms": 0}).status, 400)

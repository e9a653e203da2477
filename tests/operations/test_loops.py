"""Loops that multiply messages, and the work budget of a transaction, through an upgrade."""

import json

import data_sample
from testkit import ClusterTest, execute


class Loops(ClusterTest):
    def setUp(self):
        sample = data_sample.TESTS / "compat/format-2"
        record = json.loads((sample / "api.json").read_text())
        [self.node] = self.create_nodes(1, **data_sample.CONFIG)
        data_sample.set_clock(self.node, record["log_time_ms"] + 60_000)
        data_sample.set_keys(self.node, record["encryption_key"])
        execute("tar", "-xzf", sample / "data.tar.gz", "-C", self.node.directory)
        self.node.start()
        self.wait_ready()
        self.token = self.create_project("loops")

    def call(self, method, path, body=None):
        return self.node.call(method, f"/v1/projects/loops{path}", body, self.token)

    def feeding(self, queues):
        return {"push": {"subscribers": [{"name": q, "url": f"ironmq:///{q}"} for q in queues]}}

    def dead_letter(self, queue, to):
        return self.call("PUT", f"/queues/{queue}", {"dead_letter": {"queue": to}})

    def attention(self):
        items = self.ok(self.call("GET", "/attention"))["items"]
        return [(item["kind"], item["subject"], item["count"]) for item in items]

    def test_an_existing_loop_needs_attention_and_a_new_one_is_refused(self):
        self.ok(self.call("PUT", "/queues/fan", self.feeding("ab")))
        self.ok(self.dead_letter("a", "fan"))
        self.ok(self.dead_letter("b", "fan"))
        self.cli("cluster", "upgrade", status=0)
        self.assertEqual(self.attention(), [("multiplying_loop", "fan", 2)])

        self.ok(self.dead_letter("b", "failed"))
        self.assertEqual(self.attention(), [])
        refused = self.dead_letter("b", "fan")
        self.assertEqual((refused.status, refused.body["code"]), (400, "DeliveryLoop"))
        self.assertIn("b -> fan -> b", refused.body["detail"])

    def test_a_small_transaction_over_many_subscribers_is_refused(self):
        self.cli("cluster", "upgrade", status=0)
        wide = [f"wide{n}" for n in range(5)]
        for queue in wide:
            self.ok(self.call("PUT", f"/queues/{queue}", self.feeding(f"q{n}" for n in range(100))))
        settings = self.feeding(wide)
        puts = [{"put_queue": {"queue": f"n{n}", "settings": settings}} for n in range(100)]
        refused = self.call("POST", "/transactions", {"commands": puts})
        self.assertEqual((refused.status, refused.body["code"]), (400, "TransactionTooExpensive"))
        self.ok(self.call("POST", "/transactions", {"commands": puts[:50]}))

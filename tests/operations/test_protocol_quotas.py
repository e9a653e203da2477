"""A project's rate limit also holds for SQS and beanstalkd."""

import sqs_support
from beanstalkd_support import Connection, enable_beanstalkd
from testkit import ClusterTest


class RateLimitTest(ClusterTest):
    def test_sends_and_puts_share_the_limit_and_consumers_go_on(self):
        (node,) = nodes = self.create_nodes(1, runner_slots=0)
        key_file = self.directory / "encryption.key"
        key_file.touch(0o600)
        key_file.write_text("5a" * 32 + "\n")
        node.config["encryption_key_file"] = str(key_file)
        enable_beanstalkd(nodes)
        node.start()
        self.wait_ready()
        token, key = self.create_project(), sqs_support.create_key(node, "p")
        client = self.enterContext(Connection(node.config["beanstalkd_listen"]))
        self.assertEqual(client.log_in(token, "p"), "INSERTED 0")

        def call(action, **body):
            return sqs_support.call_json(node.url, key, action, {"QueueUrl": "default", **body})

        def limit(posts_per_s):
            quota = {"quota": {"posts_per_s_max": posts_per_s}}
            self.ok(node.call("PATCH", "/v1/projects/p", quota))

        limit(1)
        # This batch uses the limit of the next 1,000 s.
        messages = {"messages": [{"body": "x"}] * 1000}
        self.ok(node.call("POST", "/v1/projects/p/queues/default/messages", messages))
        entries = [{"Id": "a", "MessageBody": "x"}]
        for sent in call("SendMessage", MessageBody="x"), call("SendMessageBatch", Entries=entries):
            self.assertEqual((sent.status, sent.code), (503, "RequestThrottled"))
        self.assertEqual(client.try_put(b"x"), "OUT_OF_MEMORY")
        self.assertEqual(node.metric("bessemer_rate_limited_requests_total"), 3)

        (message,) = call("ReceiveMessage").json()["Messages"]
        self.assertEqual(call("DeleteMessage", ReceiptHandle=message["ReceiptHandle"]).status, 200)
        self.assertEqual(client.call(f"delete {client.call('reserve').split()[1]}"), "DELETED")
        limit(0)
        self.assertEqual(call("SendMessage", MessageBody="x").status, 200)
        client.put(b"x")
        self.assertEqual(client.stats("stats-tube default")["current-jobs-ready"], "1000")

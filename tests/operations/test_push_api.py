"""Push queues, alerts and attributes through the CLI and the APIs of a real node."""

import json

import pytest

from testkit import ProjectTest, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver, Reply


@pytest.mark.nightly("long-operations")
class PushApiTest(ProjectTest):
    config = ALLOW_LOOPBACK

    def setUp(self):
        super().setUp()
        self.receiver = self.enterContext(Receiver())

    def queue(self, *arguments, **options):
        return self.output("queue", *arguments, **options)

    def json(self, *arguments):
        return json.loads(self.queue(*arguments, "--json"))

    def fails(self, status, text, *arguments):
        result = self.run_cli("queue", *arguments)
        self.assertEqual((result.returncode, result.stdout), (status, ""), result.stderr)
        self.assertIn(text, result.stderr)
        self.assertNotIn("hunter2", result.stderr)

    def test_create_sets_and_changes_push_options(self):
        url = self.receiver.url("/a?x=1")
        created = self.json(
            *("create", "q", "--type", "unicast", "--subscriber", f"a={url}", "--retries", "0"),
            *("--retries-delay-ms", "200", "--retries-delay-max-ms", "900", "--honor-retry-after"),
            *("--push-timeout-ms", "700", "--error-queue", "failed"),
        )
        options = {"concurrency": 32, "rate_per_s": 0, "delivered_on_202": True}
        expected = {
            "subscribers": [{"name": "a", "url": url, **options}],
            "keep_failed": True,
            "retries": 0,
            "retries_delay_ms": 200,
            "retries_delay_max_ms": 900,
            "honor_retry_after": True,
            "timeout_ms": 700,
        }
        self.assertEqual(created["type"], "unicast")
        self.assertEqual(created["push"], {**expected, "error_queue": "failed"})
        changed = self.json("create", "q", "--no-error-queue", "--honor-retry-after=false")
        self.assertEqual(changed["push"], {**expected, "honor_retry_after": False})
        self.fails(1, "cannot be changed", "create", "q", "--type", "pull")
        self.fails(2, "NAME=URL", "create", "new", "--subscriber", f"{url}&key=hunter2")
        self.fails(2, "must start with", "create", "new", "--subscriber", "a=u:hunter2@localhost")
        self.fails(2, "at least one subscriber", "create", "new", "--retries", "1")
        self.fails(3, "not found", "subscriber", "add", "new", "a", url)

    def test_subscribers_and_push_status(self):
        self.queue("create", "q", "--subscriber", f"good={self.receiver.url('/good')}")
        bad = self.receiver.script("/bad", Reply(500, body=b"\x1b[2Jbroken\nline"))
        options = ("--header", "X-Key: a=b", "--concurrency", "2", "--rate-per-s", "50")
        self.queue("subscriber", "add", "q", "bad", bad, *options)
        message = self.queue("post", "q", "hello", "--push-header", "X-Trace: 7").strip()
        [request] = self.receiver.wait("/bad")
        self.assertEqual((request.headers["X-Key"], request.headers["X-Trace"]), ("a=b", "7"))

        def states():
            return [one["state"] for one in self.json("push-status", "q", message)["subscribers"]]

        wait_until("both results", 60, lambda: states() == ["delivered", "retrying"])
        good, bad = self.json("subscriber", "list", "q")["subscribers"]
        self.assertEqual((good["delivered"], good["waiting"]), (1, 0))
        self.assertEqual((bad["concurrency"], bad["rate_per_s"], bad["waiting"]), (2, 50, 1))
        for table in (
            self.queue("subscriber", "list", "q"),
            self.queue("push-status", "q", message),
        ):
            self.assertNotIn("\x1b", table)
            _, _, row = table.splitlines()
            self.assertRegex(row, r"^bad .* 500 .*broken")

        self.fails(2, 'no subscriber "typo"', "subscriber", "remove", "q", "typo")
        self.fails(
            2, "NAME: VALUE", "subscriber", "add", "q", "x", good["url"], "--header", "hunter2"
        )
        self.queue("subscriber", "remove", "q", "bad")
        self.assertEqual(states(), ["delivered"])
        self.fails(2, "at least one subscriber", "subscriber", "remove", "q", "good")

    def test_attributes_reach_queues_of_this_and_another_project(self):
        other = self.create_project("other")
        remote = f"remote=ironmq://other:{other}@/inbox"
        self.queue("create", "q", "--subscriber", "local=ironmq:///copy", "--subscriber", remote)
        given = ("region=eu=1", "total:Number=19.90", "raw:Binary=AP8=")
        self.queue("post", "q", "hello", *(f"--attribute={one}" for one in given))
        expected = {
            "region": {"type": "String", "value": "eu=1"},
            "total": {"type": "Number", "value": "19.90"},
            "raw": {"type": "Binary", "value_base64": "AP8="},
        }
        for path in (f"{self.v1}/queues/copy/messages", "/v1/projects/other/queues/inbox/messages"):
            [message] = wait_until(
                path, 60, lambda p=path: self.node.call("GET", p).body.get("messages")
            )
            self.assertEqual((message["body"], message["attributes"]), ("hello", expected))
        self.assertIn(
            "raw:Binary=AP8=,region=eu=1,total:Number=19.90", self.queue("peek", "copy", "-l")
        )
        self.assertEqual(
            self.queue("peek", "copy").split()[:4], ["ID", "RESERVED_COUNT", "BODY", "BODY_BASE64"]
        )

    def test_a_url_with_the_clusters_own_host_is_checked_and_delivered_within_it(self):
        near, host = self.create_project("near"), self.node.url.partition("://")[2]
        wrong = f"s=ironmq://near:hunter2@{host}/in"
        self.fails(2, "unknown, expired or revoked", "create", "q", "--subscriber", wrong)
        self.queue("create", "q", "--subscriber", f"s=ironmq://near:{near}@{host}/in")
        self.queue("post", "q", "hello")
        path = "/v1/projects/near/queues"
        wait_until(
            "the message",
            60,
            lambda: self.node.call("GET", f"{path}/in/messages").body.get("messages"),
        )
        back = {"name": "s", "url": f"ironmq://{self.project}:{self.token}@{host}/back"}
        self.ok(self.node.call("PUT", f"{path}/out", {"push": {"subscribers": [back]}}))
        loop = f"s=ironmq://near:{near}@{host}/out"
        self.fails(2, "(another project)", "create", "back", "--subscriber", loop)

    def test_json_output_escapes_what_a_terminal_would_act_on(self):
        text = "a\u009b2J\u202e\u200f"
        url = self.receiver.url()
        self.ok(
            self.call(
                "PUT",
                f"{self.v1}/queues/q",
                {"push": {"subscribers": [{"name": "s", "url": url, "headers": {"X-A": text}}]}},
            )
        )
        self.queue("post", "pull", text)
        for shown in (
            self.queue("info", "q"),
            self.queue("info", "q", "--json"),
            self.queue("follow", "pull", "-n", "1", "--json"),
        ):
            self.assertIn(json.dumps(text), shown)

    def test_attributes_on_streams_and_in_large_posts(self):
        self.queue("feed", "q", "--attribute", "k=v", stdin=b"a\n")
        followed = self.json("follow", "q", "-n", "1")
        self.assertEqual(followed["attributes"], {"k": {"type": "String", "value": "v"}})
        self.assertLessEqual(followed["posted_at_ms"], followed["first_delivered_at_ms"])
        # Together they exceed the size of one request.
        ids = self.queue("post", "q", *"abcdefghij", "--attribute", "k=" + "x" * 40_000).split()
        self.assertEqual(len(ids), 10)
        self.fails(2, "not a decimal number", "post", "q", "a", "--attribute", "n:Number=four")
        self.fails(2, "twice", "post", "q", "a", "--attribute", "k=1", "--attribute", "k=2")
        self.assertEqual(self.json("info", "q")["size"], 10)

    def test_alerts(self):
        self.queue("create", "q")
        options = ("--to", "alerts", "--trigger", "2")
        rising = self.queue("alert", "add", "q", *options, "--type", "progressive").strip()
        falling = self.queue("alert", "add", "q", *options, "--direction", "desc").strip()
        self.fails(2, "duplicates", "alert", "add", "q", *options, "--direction", "desc")
        for _ in range(2):
            self.queue("post", "q", "a", "b")
        self.queue("reserve", "q", "-n", "2", "--delete")
        fired = [
            json.loads(one["body"]) for one in self.json("peek", "alerts", "-n", "9")["messages"]
        ]
        self.assertEqual(
            [(one["alert_id"], one["queue_size"]) for one in fired],
            [(rising, 2), (rising, 4), (falling, 2)],
        )
        self.queue("alert", "remove", "q", rising)
        self.fails(2, "no alert", "alert", "remove", "q", rising)
        _, row = self.queue("alert", "list", "q").splitlines()
        self.assertEqual(row.split()[:6], [falling, "fixed", "desc", "2", "alerts", "0"])

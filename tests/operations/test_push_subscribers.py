"""Options of subscribers, warnings about them, and the requests of IronMQ's Ruby client."""

import json

import data_sample
from test_push_delivery import SECRET, Pushing
from testkit import ClusterTest, ProjectTest, execute
from testkit.receiver import ALLOW_LOOPBACK, Receiver


class Subscribers(Pushing, ProjectTest):
    config = ALLOW_LOOPBACK

    def setUp(self) -> None:
        super().setUp()
        self.receiver = self.enterContext(Receiver())

    def warnings(self, *arguments: str) -> str:
        result = self.run_cli("queue", *arguments)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stderr

    def test_delivered_on_202_takes_one_request_and_survives_an_iron_client(self) -> None:
        urls = {name: self.receiver.script(f"/{name}", 202) for name in ("s0", "s1", "cli", "iron")}
        self.subscribe(urls["s0"], {"url": urls["s1"], "delivered_on_202": True}, retries=1)
        self.warnings("subscriber", "add", "q", "cli", urls["cli"], "--delivered-on-202")
        listed = [{"name": name, "url": url} for name, url in urls.items()]
        listed[3]["delivered_on_202"] = True
        self.ok(self.call("PUT", f"{self.v3}/queues/q/subscribers", {"subscribers": listed}))
        found = self.finished(*self.post("m"))
        self.assertEqual(
            [(found[name]["status"], len(self.receiver.requests(f"/{name}"))) for name in urls],
            [("error", 2), *[("deleted", 1)] * 3],
        )

    def test_the_ruby_client_acknowledges_by_name_and_reads_a_finished_message(self) -> None:
        self.subscribe(*[self.receiver.script("/", 202)] * 3, retries_delay_ms=600_000)
        (message,) = self.post("m")
        self.receiver.wait("/", 3)
        batch = f"{self.v3}/queues/q/messages"
        path = f"{batch}/{message}"
        self.assertEqual(self.call("DELETE", path, {"subscriber_name": "unknown"}).status, 400)
        for _ in range(2):
            self.ok(self.call("DELETE", path, {"subscriber_name": "s1"}))
        states = [one["status"] for one in self.statuses(message).values()]
        self.assertEqual(states, ["reserved", "deleted", "reserved"])
        ids = [{"id": one, "subscriber_name": "s0"} for one in (message, "1")]
        self.ok(self.call("DELETE", batch, {"ids": ids}))
        self.ok(self.call("DELETE", f"{path}/subscribers/s2"))
        # queue.get_message(id).subscribers.each(&:acknowledge)
        found = self.ok(self.call("GET", path))["message"]
        self.assertEqual(found, {"id": message, "body": "", "reserved_count": 3})
        for name, status in self.statuses(found["id"]).items():
            self.assertEqual(status["status"], "deleted")
            self.ok(self.call("DELETE", path, {"subscriber_name": name}))
        self.assertEqual(self.call("GET", f"{batch}/1").status, 404)
        self.assertEqual(self.call("DELETE", f"{batch}/1", {"subscriber_name": "s0"}).status, 404)
        reader = self.ok(self.call("POST", f"{self.v1}/tokens", {"role": "reader"}))["token"]
        denied = self.node.call("DELETE", path, {"subscriber_name": "s0"}, reader)
        self.assertEqual(denied.status, 403)

    def test_the_cli_says_what_it_dropped_and_what_concurrency_does_not_limit(self) -> None:
        url = self.receiver.url()
        create, add = ("create", "q", "--subscriber", f"w={url}"), ("subscriber", "add", "q")
        options = ("--rate-per-s", "5", "--concurrency", "2", "--header", "X-Key: hunter2")
        self.assertEqual(self.warnings(*create) + self.warnings(*create), "")
        for replace in (create, (*add, "w", url)):
            self.assertEqual(self.warnings(*add, "w", url, *options), "")
            self.assertIn(
                'dropped from subscriber "w": --header X-Key, --concurrency 2, --rate-per-s 5.',
                self.warnings(*replace),
            )
        warning = self.warnings(*add, "c", "ironworker:///c", "--concurrency", "1")
        self.assertIn("does not limit running tasks", warning)
        self.assertIn('removed subscriber "c"', self.warnings(*create))

    def test_a_long_list_is_refused_with_its_limit_and_only_a_batch_is_to_be_split(self) -> None:
        many = {"subscribers": [{"name": str(n), "url": "ironmq:///a"} for n in range(101)]}
        alerts = {"alerts": [{"type": "fixed", "trigger": 1, "queue": "a"}] * 101}
        cases = [
            ("PUT", f"{self.v3}/queues/q", {"queue": {"push": many}}, "100 subscribers"),
            ("POST", f"{self.v1}/tokens", {"allow": ["read:a"] * 1001}, "64 permissions"),
        ]
        for queue in (f"{self.v1}/queues/q", f"{self.v3}/queues/q"):
            cases += [
                ("PUT", queue, {"push": many}, "100 subscribers"),
                ("POST", f"{queue}/subscribers", many, "100 subscribers"),
                ("PUT", f"{queue}/alerts", alerts, "5 alerts"),
                ("POST", f"{queue}/messages", {"messages": [{"body": "a"}] * 1001}, "Split"),
            ]
        for method, path, body, expected in cases:
            response = self.call(method, path, body)
            self.assertEqual(response.status, 400, path)
            self.assertIn(expected, str(response))
            self.assertEqual("split" in str(response).lower(), expected == "Split", response)


class WebhookIds(Pushing, ClusterTest):
    v1, v3 = "/v1/projects/ids", "/3/projects/ids"

    def setUp(self) -> None:
        sample = data_sample.TESTS / "compat/format-2"
        record = json.loads((sample / "api.json").read_text())
        [self.node] = self.create_nodes(1, **data_sample.CONFIG)
        data_sample.set_clock(self.node, record["log_time_ms"] + 60_000)
        data_sample.set_keys(self.node, record["encryption_key"])
        execute("tar", "-xzf", sample / "data.tar.gz", "-C", self.node.directory)
        self.node.start()
        self.wait_ready()
        # The sample's subscribers have ports on loopback that this test does not own.
        for project in self.ok(self.node.call("GET", "/v1/projects"))["projects"]:
            self.ok(self.node.call("DELETE", f"/v1/projects/{project['id']}"))
        self.node.stop()
        self.node.config |= ALLOW_LOOPBACK
        self.node.start()
        self.wait_ready()
        self.token = self.create_project("ids")
        self.receiver = self.enterContext(Receiver())

    def call(self, method: str, path: str, body: object = None):
        return self.node.call(method, path, body, self.token)

    def ids(self, path: str) -> list[str]:
        return [one.headers["webhook-id"] for one in self.receiver.requests(path)]

    def test_new_subscribers_get_unique_ids_and_existing_ones_opt_in(self) -> None:
        self.ok(self.call("PUT", f"{self.v1}/secrets/HOOK", {"value": SECRET}))
        old = {"url": self.receiver.url("/old"), "signing_secret": "HOOK"}
        self.subscribe(old)
        shown = self.ok(self.call("GET", self.queue_path("q")))["push"]["subscribers"]
        self.assertEqual(shown[0]["webhook_id"], "message_id")
        self.subscribe(*shown)
        self.cli("cluster", "upgrade", status=0)

        new = self.receiver.script("/new", 500, 200)
        self.subscribe(old, new)
        (first,) = self.post("m")
        self.finished(first)
        self.subscribe({**old, "webhook_id": "unique"}, new)
        self.finished(*self.post("m"))
        (kept, opted_in), (failed, retried, second) = self.ids("/old"), self.ids("/new")
        self.assertEqual((kept, retried), (first, failed))
        self.assertEqual(len({opted_in, failed, second}), 3)
        for one in (opted_in, failed, second):
            self.assertRegex(one, "^msg_[0-9a-f]{32}$")

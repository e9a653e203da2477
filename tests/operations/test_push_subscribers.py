"""Options of subscribers, their replacement, and the requests of IronMQ's Ruby client."""


import pytest

from test_push_delivery import Pushing
from testkit import ProjectTest
from testkit.receiver import ALLOW_LOOPBACK, Receiver


@pytest.mark.nightly("long-operations")
class Subscribers(Pushing, ProjectTest):
    config = ALLOW_LOOPBACK

    def setUp(self) -> None:
        super().setUp()
        self.receiver = self.enterContext(Receiver())

    def queue_command(self, *arguments: str, status: int = 0) -> str:
        result = self.run_cli("queue", *arguments)
        self.assertEqual(result.returncode, status, result.stderr)
        return result.stderr

    def test_delivered_on_202_takes_one_request_and_survives_an_iron_client(self) -> None:
        urls = {name: self.receiver.script(f"/{name}", 202) for name in ("s0", "s1", "cli", "iron")}
        self.subscribe({"url": urls["s0"], "delivered_on_202": False}, urls["s1"], retries=1)
        self.queue_command("subscriber", "add", "q", "cli", urls["cli"], "--delivered-on-202")
        listed = [{"name": name, "url": url} for name, url in urls.items()]
        listed[3]["delivered_on_202"] = True
        self.ok(self.call("PUT", f"{self.v3}/queues/q/subscribers", {"subscribers": listed}))
        found = self.finished(*self.post("m"))
        self.assertEqual(
            [(found[name]["status"], len(self.receiver.requests(f"/{name}"))) for name in urls],
            [("error", 2), *[("deleted", 1)] * 3],
        )

    def test_the_ruby_client_acknowledges_by_name_and_reads_a_finished_message(self) -> None:
        self.subscribe(*[self.acknowledges_later()] * 3, retries_delay_ms=600_000)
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

    def test_the_cli_drops_no_option_or_subscriber_unasked(self) -> None:
        url = self.receiver.url()
        create, add = ("create", "q", "--subscriber", f"w={url}"), ("subscriber", "add", "q")
        options = ("--rate-per-s", "5", "--concurrency", "2", "--header", "X-Key: hunter2")
        self.queue_command(*create)
        self.queue_command(*add, "w", url, *options)
        self.queue_command(*create)
        for replace in (("create", "q", "--subscriber", f"w={url}/b"), (*add, "w", url)):
            self.assertIn(
                'subscriber "w" would lose --header X-Key, --concurrency 2, --rate-per-s 5.',
                self.queue_command(*replace, status=2),
            )
        self.queue_command(*add, "w", url, "--replace")
        self.assertNotIn("X-Key", self.output("queue", "subscriber", "list", "q", "--json"))
        tasks = (*add, "c", "ironworker:///c")
        self.assertIn("cannot limit", self.queue_command(*tasks, "--concurrency", "1", status=2))
        self.queue_command(*tasks)
        self.assertIn('"c" is missing', self.queue_command(*create, status=2))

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

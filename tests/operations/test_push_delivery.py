"""Push deliveries of real nodes to receivers on loopback, well-behaved and not.

Waits are checked only against lower bounds, which a slow machine cannot violate.
"""

import base64
import collections
import email.utils
import json
import pathlib
import ssl
import tempfile
import threading
import time
import urllib.parse

import pytest

from standardwebhooks import Webhook, WebhookVerificationError
from test_tls import Authority
from testkit import ClusterTest, ProjectTest, dev_cluster, request, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver, Reply, drip, flood, hang, refusing_url, reset

SECRET = "whsec_" + base64.b64encode(b"a key for the tests of signatures").decode()
# Log time may run slightly faster than the receiver's clock, and is rounded.
SLACK = 0.9


class Pushing:
    """Needs `call`, `v1` and `v3`."""

    def subscribe(self, *subscribers, queue="q", **settings):
        """Creates a push queue. A subscriber is a URL, or a dict; names default to s0, s1, ..."""
        given = [{"url": one} if isinstance(one, str) else one for one in subscribers]
        named = [{"name": f"s{index}", **one} for index, one in enumerate(given)]
        kind = settings.pop("type", "multicast")
        push = {"subscribers": named, "retries_delay_ms": 100, **settings}
        self.ok(self.call("PUT", self.queue_path(queue), {"type": kind, "push": push}))

    def acknowledges_later(self):
        """A subscriber that responds with 202. Needs `receiver`."""
        return {"url": self.receiver.script("/", 202), "delivered_on_202": False}

    def queue_path(self, queue):
        return f"{self.v1}/queues/{urllib.parse.quote(queue, safe='')}"

    def post(self, *messages, queue="q"):
        messages = [{"body": one} if isinstance(one, str) else one for one in messages]
        path = f"{self.queue_path(queue)}/messages"
        return self.ok(self.call("POST", path, {"messages": messages}))["ids"]

    def statuses(self, message, queue="q"):
        path = f"{self.v3}/queues/{queue}/messages/{message}/subscribers"
        return {one["name"]: one for one in self.ok(self.call("GET", path))["subscribers"]}

    def finished(self, message, queue="q"):
        """The status for each subscriber, once every one is final."""

        def final():
            found = self.statuses(message, queue)
            return all(one["status"] in ("deleted", "error") for one in found.values()) and found

        return wait_until(f"the end of message {message}", 60, final)

    def wait_empty(self, queue="q"):
        def is_empty():
            return self.ok(self.call("GET", f"{self.v3}/queues/{queue}"))["queue"]["size"] == 0

        wait_until(f"queue {queue} is empty", 90, is_empty)

    def assert_failed(self, status, code, detail):
        self.assertEqual((status["status"], status["status_code"]), ("error", code), status)
        self.assertIn(detail, status["msg"])


class Delivery(Pushing, ProjectTest):
    @classmethod
    def setUpClass(cls):
        folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.trusted, cls.untrusted = Authority(folder), Authority(folder)
        (folder / "key").write_text("ab" * 32)
        cls.config = {
            **ALLOW_LOOPBACK,
            "push_ca_file": str(cls.trusted.cert),
            "encryption_key_file": str(folder / "key"),
        }
        super().setUpClass()

    def setUp(self):
        super().setUp()
        self.receiver = self.enterContext(Receiver())

    def tls_receiver(self, authority, names="IP:127.0.0.1"):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*authority.issue(names))
        return self.enterContext(Receiver(context))

    def gaps(self, path, count):
        times = [one.at for one in self.receiver.wait(path, count)]
        return [later - earlier for earlier, later in zip(times, times[1:], strict=False)]

    def test_the_request_has_ironmq_headers_and_the_attributes(self):
        headers = {"content-type": "application/json", "X-Both": "subscriber", "X-Own": "1"}
        with_user = self.receiver.url("/own?a=b", host="user:p%40ss@localhost")
        custom = {"name": "café", "url": with_user, "headers": headers}
        self.subscribe(self.receiver.url("/plain"), custom, queue="a b?é")
        attributes = {
            "userId": {"type": "Number.int", "value": "42"},
            "note": {"value": " 50% é\r\nX-Forged: 1"},
            "logo": {"type": "Binary", "value_base64": base64.b64encode(b"\0\xff").decode()},
        }
        began_ms = time.time() * 1000
        (message,) = self.post(
            {"body": "héllo\n", "push_headers": {"x-both": "message"}, "attributes": attributes},
            queue="a b?é",
        )
        (plain,), (own,) = self.receiver.wait("/plain"), self.receiver.wait("/own")
        self.assertEqual((plain.method, plain.text, own.path), ("POST", "héllo\n", "/own?a=b"))
        queue_url = f"{self.node.url}{self.v3}/queues/a%20b%3F%C3%A9"
        expected = {
            "User-Agent": "IronMQ Pusherd",
            "Content-Type": "text/plain; encoding=utf-8",
            "Iron-Message-Id": message,
            "Iron-Subscriber-Name": "s0",
            "Iron-Subscriber-Message-Url": f"{queue_url}/messages/{message}",
            "Bessemer-Attempt": "1",
            "Bessemer-Queue": "a b?%C3%A9",
            "Bessemer-Attribute-userId": "42",
            "Bessemer-Attribute-note": "%2050%25 %C3%A9%0D%0AX-Forged: 1",
            "Bessemer-Attribute-logo": "%00%FF",
            "Authorization": None,
            "X-Forged": None,
            "webhook-signature": None,
        }
        self.assertEqual({name: plain.headers[name] for name in expected}, expected)
        self.assertIn("Iron-Reservation-Id", plain.headers.keys())
        self.assertCountEqual(
            plain.headers["Bessemer-Attributes"].split(", "),
            ["userId=Number.int", "note=String", "logo=Binary"],
        )
        self.assertAlmostEqual(int(plain.headers["Bessemer-Posted-At"]), began_ms, delta=600_000)
        expected = {
            "Content-Type": ["application/json"],
            "X-Both": ["message"],
            "X-Own": ["1"],
            "Authorization": ["Basic " + base64.b64encode(b"user:p@ss").decode()],
            "Iron-Subscriber-Name": ["caf%C3%A9"],
        }
        self.assertEqual({name: own.headers.get_all(name) for name in expected}, expected)

    def test_unicast_spreads_messages_and_fails_over(self):
        urls = [self.receiver.url("/a"), self.receiver.url("/b"), self.receiver.script("/bad", 500)]
        self.subscribe(*urls, type="unicast", retries=0)
        for number in range(20):
            self.post(str(number))
            self.wait_empty()
        a, b, bad = (self.receiver.bodies(path) for path in ("/a", "/b", "/bad"))
        self.assertCountEqual(a + b, map(str, range(20)))
        self.assertTrue(a and b and bad, (a, b, bad))

    def test_a_202_waits_for_the_delete(self):
        self.subscribe(self.acknowledges_later(), retries_delay_ms=600_000)
        (message,) = self.post("slow work")
        (sent,) = self.receiver.wait("/")
        wait_until("the 202", 30, lambda: self.statuses(message)["s0"]["status_code"] == 202)
        self.assertEqual(self.statuses(message)["s0"]["status"], "reserved")
        body = {
            "reservation_id": sent.headers["Iron-Reservation-Id"],
            "subscriber_name": sent.headers["Iron-Subscriber-Name"],
        }
        path = sent.headers["Iron-Subscriber-Message-Url"].removeprefix(self.node.url)
        self.ok(self.call("DELETE", path, body))
        self.assertEqual(self.finished(message)["s0"]["status"], "deleted")
        self.assertEqual(len(self.receiver.requests()), 1)

    @pytest.mark.nightly("long-operations")
    def test_a_202_without_a_delete_is_retried_and_then_fails(self):
        self.subscribe(self.acknowledges_later(), retries=1, error_queue="errors")
        (message,) = self.post("forgotten")
        self.assertEqual(self.finished(message)["s0"]["status"], "error")
        first, second = (one.headers for one in self.receiver.requests())
        self.assertEqual((first["Iron-Message-Id"], second["Iron-Message-Id"]), (message, message))
        self.assertNotEqual(first["Iron-Reservation-Id"], second["Iron-Reservation-Id"])
        (error,) = self.ok(self.call("GET", f"{self.v3}/queues/errors/messages"))["messages"]
        self.assertEqual(json.loads(error["body"])["source_msg_id"], message)

    def test_backoff_doubles_and_only_the_failing_subscriber_is_retried(self):
        flaky = self.receiver.script("/flaky", 500, 404, 503, 204)
        self.subscribe(flaky, self.receiver.url("/ok"), retries_delay_max_ms=60_000)
        (message,) = self.post("m")
        for gap, least in zip(self.gaps("/flaky", 4), (0.1, 0.2, 0.4), strict=True):
            self.assertGreater(gap, least * SLACK)
        self.assertEqual([one["tries"] for one in self.finished(message).values()], [4, 1])
        attempts = [one.headers["Bessemer-Attempt"] for one in self.receiver.requests("/flaky")]
        self.assertEqual(attempts, ["1", "2", "3", "4"])

    @pytest.mark.nightly("long-operations")
    def test_retry_after_is_honored_in_both_forms(self):
        def until_later(_):
            return Reply(503, {"Retry-After": email.utils.formatdate(time.time() + 2, usegmt=True)})

        seconds = self.receiver.script("/seconds", Reply(429, {"Retry-After": "1"}), 200)
        date = self.receiver.script("/date", until_later, 200)
        self.subscribe(seconds, date, honor_retry_after=True)
        ignored = self.receiver.script("/ignored", Reply(429, {"Retry-After": "3600"}), 200)
        self.subscribe(ignored, queue="plain")
        self.post("m")
        self.post("m", queue="plain")
        self.receiver.wait("/ignored", 2)
        for path in ("/seconds", "/date"):
            self.assertGreater(self.gaps(path, 2)[0], SLACK, path)

    @pytest.mark.nightly("long-operations")
    def test_concurrency_and_rate_are_limited_per_subscriber(self):
        gate = threading.Event()
        held = self.receiver.script("/held", lambda _: gate.wait(60) and 200)
        paced = {"url": self.receiver.url("/paced"), "rate_per_s": 10}
        self.subscribe({"url": held, "concurrency": 3}, paced, timeout_ms=90_000)
        began = time.monotonic()
        self.post(*map(str, range(25)))
        self.assertGreater(self.receiver.wait("/paced", 25)[-1].at - began, 2.3 * SLACK)
        self.assertEqual(len(self.receiver.requests("/held")), 3)
        gate.set()
        self.wait_empty()
        self.assertEqual(self.receiver.most_at_once["/held"], 3)
        self.assertLess(self.receiver.connections, 25, "connections are reused")

    def test_ordering_keys_hold_per_subscriber(self):
        gate = threading.Event()

        def fail_a0(sent):
            return 500 if sent.text == "a0" and not gate.is_set() else 200

        stuck = self.receiver.script("/stuck", fail_a0)
        self.subscribe(stuck, self.receiver.url("/free"), retries=100, retries_delay_ms=300)
        self.post(*({"body": f"{key}{n}", "ordering_key": key} for n in range(3) for key in "ab"))
        self.receiver.wait("/free", 6)
        wait_until("key b", 30, lambda: "b2" in self.receiver.bodies("/stuck"))
        self.assertNotIn("a1", self.receiver.bodies("/stuck"))
        gate.set()
        self.wait_empty()
        for path in ("/stuck", "/free"):
            for key in "ab":
                bodies = [body for body in self.receiver.bodies(path) if body[0] == key]
                self.assertEqual((bodies, len(set(bodies))), (sorted(bodies), 3))

    def test_signatures_verify_and_nothing_is_sent_unsigned(self):
        self.output("secret", "set", "HOOK", stdin=SECRET.encode())
        url = self.receiver.script("/", 500, 200)
        self.subscribe({"url": url, "signing_secret": "HOOK"}, retries=1)
        (message,) = self.post('{"n": "é"}')
        for sent in self.receiver.wait("/", 2):
            self.assertEqual(Webhook(SECRET).verify(sent.body, dict(sent.headers)), {"n": "é"})
            self.assertEqual(sent.headers["Iron-Message-Id"], message)
            self.assertRegex(sent.headers["webhook-id"], "^msg_[0-9a-f]{32}$")
            with self.assertRaises(WebhookVerificationError):
                Webhook(SECRET).verify(b"{}", dict(sent.headers))
        self.output("secret", "set", "HOOK", stdin=b"not base64!")
        self.assert_failed(self.finished(*self.post("m"))["s0"], 0, "is not base64")
        self.ok(self.call("DELETE", f"{self.v1}/secrets/HOOK"))
        self.assert_failed(self.finished(*self.post("m"))["s0"], 0, "HOOK was deleted")
        self.assertEqual(len(self.receiver.requests()), 2)

    @pytest.mark.nightly("long-operations")
    def test_iron_urls_reach_this_project_and_another_with_its_token(self):
        token = self.create_project("other")
        other = "/v1/projects/other"
        self.ok(self.node.call("PUT", f"{other}/codes/c", {"command": "true"}, token))
        revoked = self.ok(self.node.call("POST", f"{other}/tokens", {"role": "member"}))
        self.put_code("c", "true")
        self.subscribe(
            "ironmq:///copy",
            "ironworker:///c",
            f"ironmq://other:{token}@/in",
            f"ironworker://other:{token}@/c",
            f"ironmq://other:{revoked['token']}@/in",
            f"ironworker://other:{token}@/missing",
            retries=0,
        )
        self.ok(self.node.call("DELETE", f"{other}/tokens/{revoked['id']}"))
        statuses = self.finished(*self.post({"body": "m", "attributes": {"a": {"value": "b"}}}))
        self.assertEqual([statuses[f"s{n}"]["status"] for n in range(4)], ["deleted"] * 4)
        self.assert_failed(statuses["s4"], 0, "unknown, expired or revoked")
        self.assert_failed(statuses["s5"], 0, "missing")
        for project, queue in ((self.v1, "copy"), (other, "in")):
            peeked = self.ok(self.node.call("GET", f"{project}/queues/{queue}/messages?count=9"))
            (copy,) = peeked["messages"]
            self.assertEqual((copy["body"], copy["attributes"]["a"]["value"]), ("m", "b"))
            (task,) = self.ok(self.node.call("GET", f"{project}/tasks"))["tasks"]
            found = self.ok(self.node.call("GET", f"{project}/tasks/{task['id']}"))
            self.assertEqual(found["payload"], "m")

    @pytest.mark.nightly("long-operations")
    def test_an_iron_url_with_a_host_calls_the_webhook_there(self):
        remote = self.tls_receiver(self.trusted)
        path = "/3/projects/far/queues/in/webhook"
        remote.script(path, 503, 201)
        self.subscribe(f"ironmq://far:its-token@127.0.0.1:{remote.port}/in")
        self.post("m")
        first, second = remote.wait(path, 2)
        self.assertEqual((first.text, first.headers["Authorization"]), ("m", "OAuth its-token"))
        self.assertRegex(first.headers["Idempotency-Key"], "^bessemer-auto:")
        self.assertEqual(first.headers["Idempotency-Key"], second.headers["Idempotency-Key"])

    @pytest.mark.nightly("long-operations")
    def test_each_bad_receiver_has_its_documented_outcome(self):
        script, flooded = self.receiver.script, []
        huge = b"HTTP/1.1 %d X\r\nContent-Length: 100000000\r\n\r\n"
        moved = Reply(307, {"Location": self.receiver.url("/moved")})
        untrusted = self.tls_receiver(self.untrusted)
        misnamed = self.tls_receiver(self.trusted, "DNS:other.example")
        delivered = {
            "healthy": self.receiver.url("/healthy"),
            "healthy TLS": self.tls_receiver(self.trusted).url(),
            "dripping body": script("/drip-body", drip(huge % 200)),
            "huge 200": script("/huge-200", flood(huge % 200, 100, flooded)),
            "huge head": script("/huge-head", flood(b"HTTP/1.1 200 OK\r\nA: ", 100, flooded)),
        }
        failed = {
            "hang": (script("/hang", hang), 0, "No response within 3000 ms"),
            "dripping head": (script("/drip", drip(b"HTTP/1.1 200 OK\r\nA: ")), 0, "No response"),
            "reset": (script("/reset", reset), 0, "ended without a response"),
            "close": (script("/close", lambda _: None), 0, "ended without a response"),
            "refused": (self.enterContext(refusing_url()), 0, "Connection refused"),
            "redirect": (script("/redirect", moved), 307, "Redirects are not followed"),
            "error": (script("/error", Reply(500, body=b"no\r\n\x1bdisk")), 500, "no disk"),
            "huge 500": (script("/huge-500", flood(huge % 500, 100, flooded)), 500, "xxx"),
            "not HTTP": (script("/other", drip(b"220 mail\r\n")), 0, "not valid HTTP"),
            "untrusted": (untrusted.url(), 0, "certificate is not signed by a trusted CA"),
            "misnamed": (misnamed.url(), 0, "certificate is not valid for 127.0.0.1"),
        }
        urls = delivered | {name: url for name, (url, _, _) in failed.items()}
        subscribers = [{"name": name, "url": url} for name, url in urls.items()]
        self.subscribe(*subscribers, retries=0, timeout_ms=3000)
        statuses = self.finished(*self.post("m"))
        for name in delivered:
            self.assertEqual(statuses[name]["status"], "deleted", statuses[name])
        for name, (_, code, detail) in failed.items():
            with self.subTest(name):
                self.assert_failed(statuses[name], code, detail)
        wait_until("the floods end", 30, lambda: len(flooded) == 3)
        self.assertLess(max(flooded), 50, "only socket buffers were filled")
        wait_until("the hang ends", 30, lambda: self.node.metric("bessemer_push_in_flight ") == 0)
        unsent = self.receiver.requests("/moved") + untrusted.requests() + misnamed.requests()
        self.assertEqual(unsent, [])
        for outcome, least in (("delivered", 5), ("error_status", 3), ("no_response", 8)):
            counted = self.node.metric(f'bessemer_push_attempts_total{{outcome="{outcome}"}}')
            self.assertGreaterEqual(counted, least, outcome)

    @pytest.mark.nightly("long-operations")
    def test_a_hanging_subscriber_holds_a_bounded_share_and_delays_no_other(self):
        share = self.node.metric("bessemer_push_in_flight_max") // 4
        hanging = {"url": self.receiver.script("/hang", hang), "concurrency": 1000}
        self.subscribe(hanging, self.receiver.url("/ok"), timeout_ms=300_000)
        self.addCleanup(self.call, "DELETE", self.queue_path("q"))
        for _ in range(6):
            self.post(*["m"] * 100)
        self.receiver.wait("/ok", 600)
        self.receiver.wait("/hang", share // 2)
        self.assertLessEqual(len(self.receiver.requests("/hang")), share)


class Nodes(Pushing, ClusterTest):
    v1, v3 = "/v1/projects/p", "/3/projects/p"

    def start(self, count, **config):
        self.node = self.start_cluster(count, **config)[0]
        self.token = self.create_project()
        self.receiver = self.enterContext(Receiver())

    def call(self, method, path, body=None):
        return self.node.call(method, path, body, self.token)

    def test_loopback_is_denied_by_default(self):
        self.start(1)
        self.subscribe(self.receiver.url(), self.receiver.url(host="localhost"), retries=0)
        statuses = self.finished(*self.post("m"))
        for name in ("s0", "s1"):
            self.assert_failed(statuses[name], 0, "push_allow_networks")
        self.assertEqual(self.receiver.connections, 0)

    def test_bessemer_dev_allows_loopback_and_ignores_proxy_variables(self):
        receiver, proxy = self.enterContext(Receiver()), self.enterContext(Receiver())
        cluster = dev_cluster(self.enterContext(tempfile.TemporaryDirectory()), nodes=1)
        cluster.extra_environment = dict.fromkeys(("http_proxy", "ALL_PROXY"), proxy.url())
        info = self.enterContext(cluster).info
        self.v1 = f"/v1/projects/{info['project_id']}"
        self.call = lambda method, path, body: request(
            cluster.urls[0], method, path, info["token"], body
        )
        self.subscribe(receiver.url())
        self.post("m")
        receiver.wait("/")
        self.assertEqual(proxy.connections, 0)

    def test_a_stopping_node_reports_its_attempts(self):
        self.start(1, public_url="https://mq.example/api/", **ALLOW_LOOPBACK)

        def answer_while_draining(_):
            wait_until("the drain", 60, lambda: "draining" in self.node.log(), 0.01)
            return Reply(delay_s=0.2)

        self.subscribe(self.receiver.script("/", answer_while_draining), timeout_ms=300_000)
        (message,) = self.post("m")
        (sent,) = self.receiver.wait("/")
        url = f"https://mq.example/api{self.v3}/queues/q/messages/{message}"
        self.assertEqual(sent.headers["Iron-Subscriber-Message-Url"], url)
        self.assertEqual(self.node.stop(), 0)
        self.node.start()
        self.wait_ready()
        self.assertEqual(self.statuses(message)["s0"]["status"], "deleted")

    @pytest.mark.slow
    def test_nodes_share_deliveries_and_survive_a_leader_kill(self):
        self.start(3, **ALLOW_LOOPBACK)
        leader = self.leader()
        self.node = next(node for node in self.nodes if node is not leader)
        self.receiver.script("/", Reply(delay_s=0.01))
        self.subscribe({"url": self.receiver.url(), "concurrency": 6}, retries=0, timeout_ms=2000)

        def sender(sent):
            return urllib.parse.urlsplit(sent.headers["Iron-Subscriber-Message-Url"]).netloc

        def sees_all_healthy(node):
            members = self.ok(node.call("GET", "/v1/cluster"))["members"]
            return all(member["health"] == "healthy" for member in members)

        # Shares follow the leader's health report, which is about a second behind after a start.
        wait_until("a report of three nodes", 30, lambda: all(map(sees_all_healthy, self.nodes)))
        self.post(*["warm"] * 100)
        self.wait_empty()
        senders = collections.Counter(map(sender, self.receiver.requests()))
        self.assertCountEqual(senders, [node.http for node in self.nodes])
        self.assertLessEqual(self.receiver.most_at_once["/"], 6)

        alerts = [{"trigger": 1, "queue": "alerts"}]
        self.ok(self.call("PUT", self.queue_path("watched"), {"alerts": alerts}))
        self.post("m", queue="watched")
        wait_until("the alert", 30, lambda: leader.metric("bessemer_alerts_fired_total"))

        def entries():
            return leader.metric("bessemer_parts_proposed_total")

        def is_quiet():
            before = entries()
            time.sleep(0.5)
            return entries() == before

        wait_until("an idle queue proposes nothing", 30, is_quiet)
        self.assertEqual(sum(node.metric("bessemer_alerts_fired_total") for node in self.nodes), 1)

        # The leader dies with a request in flight, whose success it can never report.
        posted, orphans, lock = threading.Event(), [], threading.Lock()

        def kill_the_leader(sent):
            posted.wait(60)
            with lock:
                if sender(sent) == leader.http and not orphans:
                    leader.kill()
                    orphans.append(sent.headers["Iron-Message-Id"])
            return Reply(delay_s=0.01)

        self.receiver.script("/", kill_the_leader)
        ids = self.post(*["m"] * 100)
        posted.set()
        wait_until("the kill", 60, lambda: orphans)
        self.wait_ready([node for node in self.nodes if node is not leader])
        self.wait_empty()
        sent = [one.headers for one in self.receiver.requests() if one.text == "m"]
        counts = collections.Counter(headers["Iron-Message-Id"] for headers in sent)
        self.assertCountEqual(counts, ids)
        self.assertGreater(counts[orphans[0]], 1)
        self.assertEqual({headers["Bessemer-Attempt"] for headers in sent}, {"1"})

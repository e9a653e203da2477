"""What third parties send to routes and webhook URLs, and who sees their signatures."""

import json

from sqs_support import start_nodes
from test_routes import SECRET, sign
from testkit import ClusterTest, Node, ProjectTest, wait_until
from testkit.http import Reply, fetch

CHALLENGE = b'{"token":"t","type":"url_verification","challenge":"abc123"}'


class Senders(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return start_nodes(owner, 1)

    def setUp(self) -> None:
        super().setUp()
        self.api("PUT", "/secrets/KEY", {"value": SECRET})
        self.api("PUT", "/queues/q", {})
        self.put_code("c", 'cat "$HEADERS_FILE" "$ATTRIBUTES_FILE" | grep -q sha256=')

    def api(self, method: str, path: str, body: dict | None = None) -> dict:
        return self.ok(self.call(method, self.v1 + path, body))

    def new_token(self, **settings: object) -> str:
        return self.api("POST", "/tokens", settings)["token"]

    def route(self, path: str, **settings: object) -> str:
        secret = {"secret": "KEY"} if "auth" in settings else {}
        route = {"method": "POST", "path": path, **secret, **settings}
        return self.api("PUT", "/routes", route)["url_path"]

    def post(self, path: str, body: bytes, headers: dict | None = None) -> Reply:
        return fetch(self.node.url, "POST", path, body, headers)

    def head(self, path: str) -> int:
        return fetch(self.node.url, "HEAD", path).status

    def created(self) -> int:
        return self.api("GET", "/queues/q")["size"] + len(self.api("GET", "/tasks")["tasks"])

    def token_urls(self) -> list[str]:
        """Every kind of URL for a sender, up to its token."""
        return [
            self.route("/queue", queue="q") + "?token=",
            self.route("/code", code="c", wait_ms=0) + "?token=",
            f"{self.v1}/codes/c/webhook?token=",
            f"{self.v1}/codes/c/invoke?wait_ms=0&token=",
            f"{self.v2}/tasks/webhook?code_name=c&oauth=",
            f"{self.v3}/queues/q/webhook?oauth=",
        ]

    def test_a_slack_route_returns_a_signed_challenge(self) -> None:
        for target in [{"code": "c"}, {"queue": "q"}]:
            url = self.route("/in", auth="slack", **target)
            reply = self.post(url, CHALLENGE, sign("slack", CHALLENGE))
            self.assertEqual((reply.status, reply.body), (200, b"abc123"))
            self.assertEqual(reply.headers["X-Content-Type-Options"], "nosniff")
            self.assertEqual(self.post(url, CHALLENGE, sign("slack", CHALLENGE, "x")).status, 401)
        self.assertEqual(self.created(), 0)
        event = CHALLENGE.replace(b"url_verification", b"event_callback")
        self.assertEqual(self.post(url, event, sign("slack", event)).status, 201)

    def test_every_url_answers_handshakes_with_a_valid_token(self) -> None:
        own = self.new_token(allow=["post:q", "invoke:c"])
        other = self.new_token(allow=["post:x", "invoke:x"])
        urls = self.token_urls()
        for url in urls:
            for token, status in [(own, 200), (other, 403), ("wrong", 401)]:
                reply = self.post(url + token, CHALLENGE, sign("slack", CHALLENGE))
                self.assertEqual((self.head(url + token), reply.status), (status, status), url)
                self.assertEqual(reply.body == b"abc123", status == 200, url)
        self.assertEqual(self.head(f"{self.v1}/codes/x/webhook?token={other}"), 404)
        self.assertEqual(self.created(), 0)
        for url in urls:
            self.post(url + own, CHALLENGE)
        self.assertEqual(self.created(), len(urls), "from another sender, that body is data")

    def test_only_the_iron_apis_accept_a_broad_token_in_a_url(self) -> None:
        *native, iron_worker, iron_mq = self.token_urls()
        member = self.new_token(role="member")
        for token in member, self.new_token(allow=["post:q", "invoke:c", "deploy:c"]):
            for url in native:
                reply = self.post(url + token, b"a")
                self.assertEqual((reply.status, self.head(url + token)), (403, 403), url)
                self.assertIn("bessemer code webhook NAME", reply.json()["detail"])
        self.assertEqual(self.created(), 0)
        for url in iron_worker, iron_mq:
            self.assertIn("Bessemer-Warning", self.post(url + member, b"a").headers)
        self.post(f"{self.v1}/codes/c/webhook", b"a", {"Authorization": f"Bearer {member}"})
        self.assertEqual(self.created(), 3)

    def test_head_needs_no_signature_and_yields_to_its_own_route(self) -> None:
        self.assertEqual(self.head(self.route("/in", queue="q", auth="github")), 200)
        self.assertEqual(self.head(self.route("/get", queue="q", method="GET")), 405)
        self.assertEqual(self.created(), 0)
        url = self.route("/in", queue="q", method="HEAD")
        token = self.new_token(allow=["post:q"])
        self.assertEqual(self.head(f"{url}?token={token}"), 201)

    def test_svix_headers_stand_for_the_standard_ones(self) -> None:
        def svix(body: bytes, **how: object) -> dict[str, str]:
            signed = sign("standard-webhooks", body, **how)
            return {name.replace("Webhook", "Svix"): value for name, value in signed.items()}

        for path, dedupe in [("/default", None), ("/named", "Svix-Id")]:
            url = self.route(path, queue="q", auth="standard_webhooks", dedupe_header=dedupe)
            replies = [
                self.post(url, b"a", svix(b"a")),
                self.post(url, b"b", svix(b"b", age_s=60)),
                self.post(url, b"a", sign("standard-webhooks", b"a") | {"Svix-Id": "other"}),
            ]
            self.assertEqual({(one.status, one.body) for one in replies}, {(201, replies[0].body)})
            for wrong in [
                svix(b"b"),
                svix(b"a", age_s=600),
                svix(b"a") | {"Webhook-Id": "other"},
                svix(b"a") | {"Webhook-Id": "\xff"},
            ]:
                self.assertEqual(self.post(url, b"a", wrong).status, 401, wrong)
        self.assertEqual(self.created(), 2)

    def test_only_consumers_see_signatures(self) -> None:
        signed = sign("github", b"a") | {"X-Hub-Signature": "sha1=1", "Svix-Signature": "v1,A"}
        url = self.route("/in", queue="q", auth="github")
        message = self.post(url, b"a", signed | {"X-Event": '"push"'}).json()["id"]
        hidden = dict.fromkeys(signed, "***")
        callers = [
            (self.new_token(role="reader"), hidden),
            (self.new_token(allow=["read:*", "consume:other"]), hidden),
            (self.new_token(allow=["read:*", "consume:q*"]), signed),
            (self.new_token(role="member"), signed),
        ]

        def check(path: str) -> None:
            for token, expected in callers:
                found = self.ok(self.node.call("GET", f"{self.v1}/queues/{path}", None, token))
                (shown,) = found.get("messages", [found])
                seen = json.loads(shown["attributes"]["http.headers"]["value"])
                self.assertEqual({name: seen[name.lower()] for name in signed}, expected, path)
                self.assertEqual(seen["x-event"], '"push"')

        check("q/messages")
        check(f"q/messages/{message}")
        self.api("PUT", "/queues/q", {"dead_letter": {"queue": "q-dead", "max_reservations": 1}})
        (held,) = self.api("POST", "/queues/q/reservations", {})["messages"]
        self.assertIn("sha1=1", held["attributes"]["http.headers"]["value"])
        self.output("queue", "release", "q", message, "--reservation-id", held["reservation_id"])
        self.api("POST", "/queues/q/reservations", {})
        check("q-dead/messages")
        (held,) = self.api("POST", "/queues/q-dead/reservations", {})["messages"]
        bury = f"/queues/q-dead/messages/{held['id']}/bury"
        self.api("POST", bury, {"reservation_id": held["reservation_id"]})
        check("q-dead/buried")

    def test_a_worker_gets_the_signature_and_its_task_does_not_show_it(self) -> None:
        self.api("PUT", "/queues/q", {"worker": {"code": "c"}})
        for target in [{"code": "c"}, {"queue": "q"}]:
            self.post(self.route("/in", auth="github", **target), b"a", sign("github", b"a"))
        wait_until("both tasks", 60, lambda: len(self.api("GET", "/tasks")["tasks"]) == 2)
        (signature,) = sign("github", b"a").values()
        for task in self.api("GET", "/tasks")["tasks"]:
            ended = self.ended(task["id"])
            self.assertEqual(ended["state"], "complete")
            self.assertNotIn(signature, json.dumps([task, ended, self.iron_task(task["id"])]))

    def test_a_client_that_is_still_sending_gets_its_refusal(self) -> None:
        body, bearer = bytes(25 << 20), {"Authorization": f"Bearer {self.token}"}
        signed = self.route("/in", queue="q", auth="github")
        narrow = self.new_token(allow=["post:q", "invoke:c"])
        for path, headers, status in [
            *((url + narrow, {}, 413) for url in self.token_urls()),
            (signed, sign("github", b""), 413),
            (signed, {}, 401),
            (f"{self.v1}/queues/q/messages", bearer | {"Expect": "100-continue"}, 413),
            (f"{self.v3}/queues/q/messages", {}, 401),
            (f"{self.v1}/queues", bearer, 405),
            ("/nowhere", {}, 404),
            ("/ui/session", {}, 403),
            ("/", {}, 403),
            ("/", {"X-Long": "a" * 40_000}, 431),
        ]:
            reply = self.post(path, body, headers)
            self.assertEqual((reply.status, reply.headers["Connection"]), (status, "close"), path)
        chunked = fetch(self.node.url, "POST", signed, iter([body]), sign("github", b""))
        self.assertEqual(chunked.status, 413)

    def test_the_size_limit_says_that_headers_count(self) -> None:
        token = self.new_token(allow=["post:q"])
        reply = self.post(f"{self.route('/in', queue='q')}?token={token}", bytes(1 << 20))
        self.assertEqual((reply.status, reply.json()["code"]), (400, "LengthOutOfRange"))
        self.assertRegex(reply.json()["detail"], "at most 1 MiB .* headers count too")

    def test_a_json_type_error_names_its_field(self) -> None:
        v1, v2, v3 = self.v1, self.v2, self.v3
        messages = {"messages": [{"body": "a", "delay_ms": 1.0}, {"body": 1}]}
        for request, body, field in [
            (f"POST {v1}/queues/q/messages", messages, "messages[1].body"),
            (f"PUT {v1}/queues/q", {"dead_letter": {"queue": 1}}, "dead_letter.queue"),
            (f"PUT {v1}/codes/c", {"env": {"PORT": 80}}, "env.PORT"),
            (f"POST {v1}/tokens", {"allow": "read:*"}, "allow"),
            (f"PUT {v3}/queues/q", {"queue": {"message_timeout": []}}, "queue.message_timeout"),
            (f"POST {v3}/queues/q/reservations", {"n": {}}, "n"),
            (f"POST {v2}/tasks", {"tasks": [{"timeout": []}]}, "tasks[0].timeout"),
            (f"POST {v2}/schedules", {"schedules": [{"timeout": []}]}, "schedules[0].timeout"),
            (f"POST {v2}/schedules", {"schedules": [{"end_at": []}]}, "schedules[0].end_at"),
        ]:
            reply = self.call(*request.split(), body)
            self.assertEqual(reply.status, 400, reply)
            self.assertIn(f"Invalid request body: {field}: invalid type", str(reply))

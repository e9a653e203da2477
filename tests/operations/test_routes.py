"""Routes on a three-node cluster. They are changed through one node and called through another."""

import base64
import contextlib
import gzip
import hmac
import json
import pathlib
import socket
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from results_support import ECHO
from testkit import ClusterTest, ProjectTest
from testkit.http import Reply, fetch

KEY = b"a key of 24 bytes, or so"
SECRET = "whsec_" + base64.b64encode(KEY).decode()
SHOW = """{ echo "$REQUEST_METHOD $REQUEST_PATH $QUERY_STRING $(cat)"; cat "$HEADERS_FILE"; } \
    > "$RESULT_FILE" """


def sign(scheme: str, body: bytes, secret: str = SECRET, age_s: int = 0) -> dict[str, str]:
    """The headers that a sender of this scheme adds."""
    now = int(time.time()) - age_s

    def mac(prefix: str, key: bytes = secret.encode()) -> bytes:
        return hmac.digest(key, prefix.encode() + body, "sha256")

    if scheme == "github":
        return {"X-Hub-Signature-256": f"sha256={mac('').hex()}"}
    if scheme == "slack":
        signature = f"v0={mac(f'v0:{now}:').hex()}"
        return {"X-Slack-Signature": signature, "X-Slack-Request-Timestamp": str(now)}
    if scheme == "stripe":
        return {"Stripe-Signature": f"t={now},v1={'0' * 64},v1={mac(f'{now}.').hex()}"}
    signed = mac(f"msg_1.{now}.", base64.b64decode(secret.removeprefix("whsec_")))
    signature = f"v1,AAAA v1,{base64.b64encode(signed).decode()}"
    return {"Webhook-Id": "msg_1", "Webhook-Timestamp": str(now), "Webhook-Signature": signature}


class Routes(ProjectTest):
    @classmethod
    def setUpClass(cls) -> None:
        cluster = ClusterTest()
        keys = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory())) / "keys"
        keys.write_text("ab" * 32)
        cls.addClassCleanup(cluster.doCleanups)
        cls.nodes = cluster.start_cluster(3, encryption_key_file=str(keys))
        cls.node, cls.other = cls.nodes[:2]

    def add(self, line: str) -> str:
        return self.output("route", "add", *line.split())

    def set_secret(self, value: str = SECRET) -> None:
        self.ok(self.call("PUT", f"{self.v1}/secrets/KEY", {"value": value}))

    def scoped(self, *allow: str) -> str:
        return self.ok(self.call("POST", f"{self.v1}/tokens", {"allow": allow}))["token"]

    def hit(self, line: str, body: bytes = b"", headers: dict | None = None, **more: str) -> Reply:
        method, path = line.split()
        return fetch(self.other.url, method, f"/r/{self.project}{path}", body, headers, **more)

    def messages(self, queue: str = "q") -> list[dict]:
        return self.ok(self.call("GET", f"{self.v1}/queues/{queue}/messages?count=100"))["messages"]

    def test_a_worker_sees_the_request_without_credentials(self) -> None:
        self.put_code("show", SHOW)
        url = self.add("any /users/* --code show")
        self.assertEqual(url, f"{self.node.url}/r/{self.project}/users/*\n")
        token = self.scoped("invoke:show")
        headers = {"X-Tag": "$(id)", "Cookie": "a=b", "X-Original-URI": f"/?token={token}"}
        for query, authorization in [
            ("a=%20", f"Bearer {token}"),
            (f"oauth={token}&a=%20&copy={token}", "Basic c2VuZGVy"),
        ]:
            sent = {**headers, "Authorization": authorization}
            reply = self.hit(f"PATCH /users/a%2Fb?{query}", b"body", sent)
            line, seen = reply.body.decode().splitlines()
            self.assertEqual(line, "PATCH /users/a%2Fb a=%20 body")
            expected = {"x-tag", "host", "content-length", "accept-encoding"}
            self.assertEqual(set(json.loads(seen)), expected)
        self.assertEqual(self.hit("GET /users/a").status, 401)
        self.assertEqual(self.hit("GET /users/a", token=self.scoped("invoke:x")).status, 403)
        self.assertEqual(self.hit("GET /users/../a", token=token).status, 400)

    def test_a_worker_sets_status_and_content_type(self) -> None:
        self.put_code("page", 'cat > "$RESPONSE_FILE"; echo "<b>" > "$RESULT_FILE"')
        self.add("POST /page --code page")
        for status, body in [(404, b"<b>\n"), (204, b"")]:
            response = json.dumps({"status": status, "content_type": "text/html"}).encode()
            reply = self.hit("POST /page", response, token=self.token)
            self.assertEqual((reply.status, reply.body), (status, body))
            self.assertEqual(reply.headers["Content-Type"], "text/html")
            self.assertTrue(reply.is_confined)
        self.assertEqual(self.hit("POST /page", b"{", token=self.token).status, 502)
        self.add("POST /page --code page --wait-ms 0 --pool unserved")
        reply = self.hit("POST /page", token=self.token)
        self.assertEqual(reply.status, 202)
        self.assertEqual(self.call("GET", reply.headers["Location"]).body["task"], reply.task)

    def test_a_queue_gets_the_request_as_attributes(self) -> None:
        self.add("PUT /in --queue q")
        headers = {"X-Tag": "a", "Content-Encoding": "gzip"}
        reply = self.hit("PUT /in?a=1", gzip.compress(b"b"), headers, token=self.scoped("post:q"))
        (message,) = self.messages()
        self.assertEqual((reply.status, reply.json()["id"]), (201, message["id"]))
        seen = {name: one["value"] for name, one in message["attributes"].items()}
        headers = json.loads(seen.pop("http.headers"))
        self.assertEqual(set(headers), {"x-tag", "host", "accept-encoding"})
        self.assertEqual(seen, {"http.method": "PUT", "http.path": "/in", "http.query": "a=1"})
        self.assertEqual(message["body"], "b")
        self.assertEqual(self.hit("PUT /in", token=self.scoped("post:other")).status, 403)

    def test_changes_apply_at_once(self) -> None:
        self.assertEqual(self.hit("POST /a/b").status, 404)
        for path, queue in [("/*", "all"), ("/a/*", "some"), ("/a/b", "one")]:
            route = {"method": "POST", "path": path, "queue": queue}
            self.ok(self.call("PUT", f"{self.v1}/routes", route))
            self.assertEqual(self.hit("POST /a/b", token=self.token).status, 201)
            self.assertEqual(len(self.messages(queue)), 1)
        self.add("PUT /a/b --queue q")
        reply = self.hit("GET /a/b")
        self.assertEqual((reply.status, reply.headers["Allow"]), (405, "POST, PUT"))
        self.assertEqual(len(self.output("route", "list").splitlines()), 5)
        self.output("route", "remove", "PUT", "/a/b", "--yes")
        self.assertEqual(self.hit("PUT /a/b", token=self.token).status, 405)
        again = self.run_cli("route", "remove", "PUT", "/a/b", "--yes")
        self.assertEqual(again.returncode, 3, again.stderr)
        self.assertEqual(fetch(self.other.url, "GET", "/r/nobody/a").status, 404)

    def test_invalid_routes_are_refused(self) -> None:
        for settings, status in [
            ({}, 400),
            ({"queue": "q", "code": "c"}, 400),
            ({"queue": "q", "wait_ms": 1}, 400),
            ({"queue": "q", "path": "a"}, 400),
            ({"queue": "q", "method": "BREW"}, 400),
            ({"queue": "q", "auth": "slack"}, 400),
            ({"queue": "q", "secret": "KEY"}, 400),
            ({"queue": "q", "dedupe_header": "a b"}, 400),
            ({"queue": "q", "auth": "slack", "secret": "NONE"}, 404),
            ({"code": "none"}, 404),
        ]:
            route = {"method": "GET", "path": "/a", **settings}
            self.assertEqual(self.call("PUT", f"{self.v1}/routes", route).status, status, settings)
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/routes"))["routes"], [])

    def test_each_signature_scheme(self) -> None:
        self.set_secret()
        body = b'\xef\xbb\xbf{"paid": 12.0}\r\n'
        for scheme in ["github", "slack", "stripe", "standard-webhooks"]:
            with self.subTest(scheme):
                self.add(f"POST /{scheme} --queue {scheme} --auth {scheme} --secret KEY")
                line = f"POST /{scheme}"
                refused = [
                    self.hit(line, body, token=self.token),
                    self.hit(line, body + b" ", sign(scheme, body)),
                    self.hit(line, body, sign(scheme, body, "whsec_AAAA")),
                ]
                if scheme != "github":
                    refused.append(self.hit(line, body, sign(scheme, body, age_s=600)))
                for reply in refused:
                    self.assertEqual(
                        (reply.status, reply.json()["code"]), (401, "SignatureInvalid")
                    )
                self.assertEqual(self.hit(line, body, sign(scheme, body)).status, 201)
                self.assertEqual([one["body"].encode() for one in self.messages(scheme)], [body])

    def test_a_secret_is_rotated_and_deleted(self) -> None:
        def statuses() -> list[int]:
            signatures = [sign("github", b"", secret) for secret in (SECRET, "new")]
            return [self.hit("POST /in", b"", headers).status for headers in signatures]

        self.set_secret()
        self.add("POST /in --queue q --auth github --secret KEY")
        self.assertEqual(statuses(), [201, 401])
        self.set_secret("new")
        self.assertEqual(statuses(), [401, 201])
        self.ok(self.call("DELETE", f"{self.v1}/secrets/KEY"))
        self.assertEqual(statuses(), [401, 401])

    def test_a_repeated_github_body_gets_the_first_result(self) -> None:
        def deliver(path: str, body: bytes, delivery: str) -> Reply:
            headers = {**sign("github", body), "X-GitHub-Delivery": delivery}
            return self.hit(f"POST {path}", body, headers)

        self.set_secret()
        self.put_code("echo", f'{ECHO}; echo private; test -s "$RESULT_FILE"')
        signed = "--auth github --secret KEY"
        self.add(f"POST /code --code echo {signed}")
        self.add(f"ANY /queue/* --queue q {signed}")
        self.add(f"POST /id --queue id {signed} --dedupe-header X-GitHub-Delivery")
        self.add(f"POST /every --queue every {signed} --no-dedupe")
        first, again = (deliver("/code", b"a", delivery) for delivery in "12")
        self.assertEqual((again.task, again.body), (first.task, b"a"))
        deliveries = [(b"a", "1"), (b"a", "1"), (b"a", "2"), (b"b", "1"), (b"c", ""), (b"c", "")]
        for path, queue, expected in [
            ("/queue/x", "q", "abc"),
            ("/id", "id", "aabc"),
            ("/every", "every", "aaabcc"),
        ]:
            self.assertEqual({deliver(path, *one).status for one in deliveries}, {201})
            self.assertEqual("".join(one["body"] for one in self.messages(queue)), expected)
        ((name, signature),) = sign("github", b"a").items()
        reply = self.hit("PUT /queue/y?z", b"a", {name: f"sha256=00,{signature}"})
        self.assertEqual((reply.status, len(self.messages())), (201, 3))
        failed = deliver("/code", b"", "3")
        self.assertEqual(failed.status, 502)
        self.assertNotIn(b"private", failed.body)

    def test_a_redelivery_retries_a_job_that_has_failed_for_good(self) -> None:
        def deliver(code: str) -> Reply:
            return self.hit(f"POST /{code}", b"event", sign("github", b"event"))

        def tries(code: str) -> int:
            return len(self.ok(self.call("GET", f"{self.v1}/tasks?code={code}"))["tasks"])

        self.set_secret()
        for code in "hook", "once":
            self.put_code(code, "false", at_most_once=code == "once")
            self.add(f"POST /{code} --code {code} --auth github --secret KEY")
            self.assertEqual((deliver(code).status, tries(code)), (502, 1))
            self.assertEqual(deliver(code).status, 502)
        self.assertEqual((tries("hook"), tries("once")), (2, 1))
        self.put_code("hook", ECHO)
        with ThreadPoolExecutor(4) as pool:
            replies = [*pool.map(deliver, ["hook"] * 4), deliver("hook")]
        self.assertEqual({(one.status, one.body) for one in replies}, {(200, b"event")})
        self.assertEqual(tries("hook"), 3)

    def test_a_replay_with_a_timestamp_is_dropped_and_uses_no_quota(self) -> None:
        self.set_secret()
        self.set_quota("--retry-keys-max", "1")
        # Its retries have a new timestamp and the same id, which is kept for a day.
        for scheme, count in [("slack", 2), ("stripe", 2), ("standard-webhooks", 1)]:
            self.add(f"POST /{scheme} --queue {scheme} --auth {scheme} --secret KEY")
            older, newer = sign(scheme, b"a", age_s=100), sign(scheme, b"a")
            for number, headers in enumerate([older, older, newer, newer]):
                self.assertEqual(self.hit(f"POST /{scheme}?{number}", b"a", headers).status, 201)
            self.assertEqual(len(self.messages(scheme)), count, scheme)

    def test_a_delivery_id_belongs_to_one_token_method_and_path(self) -> None:
        def send(line: str, token: str, body: bytes = b"a") -> Reply:
            return self.hit(line, body, {"X-Id": "1"}, token=token)

        self.add("ANY /users/* --queue q --dedupe-header X-Id")
        mine, theirs = self.scoped("post:q"), self.scoped("post:q")
        first = send("PUT /users/a", mine).json()
        self.assertEqual(send("PUT /users/a", mine).json(), first)
        for refused in [send("PUT /users/a?b", mine), send("PUT /users/a", mine, b"b")]:
            self.assertEqual((refused.status, refused.json()["code"]), (422, "RetryKeyMismatch"))
        send("PUT /users/a", theirs)
        send("PUT /users/b", mine)
        send("DELETE /users/a", mine)
        self.assertEqual(len(self.messages()), 4)

    def test_only_authenticated_requests_use_the_rate_limit(self) -> None:
        self.set_secret()
        self.add("POST /in --queue q --auth github --secret KEY --rate 1")
        self.assertEqual({self.hit("POST /in").status for _ in range(10)}, {401})
        replies = [self.hit("POST /in", b"%d" % n, sign("github", b"%d" % n)) for n in range(10)]
        statuses = [reply.status for reply in replies]
        self.assertEqual((statuses[0], set(statuses)), (201, {201, 429}))
        self.assertEqual(replies[statuses.index(429)].headers["Retry-After"], "1")
        self.assertEqual(len(self.messages()), statuses.count(201))
        counted = 'bessemer_http_requests_total{door="route",verb="route_queue",status="4xx"}'
        self.assertGreaterEqual(self.other.metric(counted), 11)
        failures = self.other.metric('bessemer_auth_failures_total{reason="signature"}')
        self.assertGreaterEqual(failures, 10)

    def start_upload(self, headers: dict[str, str], source: str = "127.0.0.1") -> socket.socket:
        """Sends the head of a request to /in, which announces 1 MB."""
        host, port = self.other.http.split(":")
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        head = f"POST /r/{self.project}/in HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n"
        upload = self.enterContext(socket.create_connection((host, int(port)), 30, (source, 0)))
        upload.sendall(f"{head}{lines}\r\n".encode())
        return upload

    def test_headers_are_checked_before_the_body_is_read(self) -> None:
        self.set_secret()
        self.add("POST /in --queue q --auth slack --secret KEY")
        for headers in [{}, sign("slack", b"", age_s=600)]:
            upload = self.start_upload({**headers, "Expect": "100-continue"})
            self.assertEqual(upload.recv(12, socket.MSG_WAITALL), b"HTTP/1.1 401")

    def test_unverified_bodies_leave_room_for_other_addresses(self) -> None:
        self.set_secret()
        self.add("POST /in --queue q --auth github --secret KEY")
        self.assertEqual(self.hit("POST /in", bytes(2 << 20), sign("github", b"")).status, 413)
        for _ in range(40):
            with contextlib.suppress(ConnectionError):
                self.start_upload(sign("github", b""), "127.0.0.2").sendall(bytes(990_000))
        body = bytes(1_000_000)
        self.assertEqual(self.hit("POST /in", body, sign("github", body)).status, 201)

"""Webhooks as third parties send them: their own headers, compression, and large bodies."""

import gzip
import hashlib
import hmac
import json
import urllib.parse
import zlib

from testkit import ProjectTest

SHOW = 'cat "$HEADERS_FILE"; echo; sha256sum < "$PAYLOAD_FILE"'


class WebhookTest(ProjectTest):
    def setUp(self):
        super().setUp()
        self.put_code("hook", SHOW)
        self.narrow = self.output("token", "create", "--allow", "invoke:hook").strip()
        self.urls = [
            f"{self.v1}/codes/hook/webhook?token={self.narrow}",
            f"{self.v2}/tasks/webhook?code_name=hook&oauth={self.narrow}",
        ]
        self.queue_url = f"{self.v3}/queues/q/webhook?oauth={self.token}"

    def deliver(self, url, body, headers=()):
        """What the worker saw: the headers, and the hash of the payload."""
        status, answer = self.send(url, body, headers)
        self.assertLess(status, 300, answer)
        *headers, digest = self.log_of(answer["id"]).strip().splitlines()
        return json.loads("".join(headers)), digest.split()[0]

    def bodies(self):
        found = self.ok(self.call("POST", f"{self.v3}/queues/q/reservations", {"n": 10}))
        # A reserve returns at most 1 MiB.
        bodies = [message["body"] for message in found["messages"]]
        return bodies + self.bodies() if bodies else []

    def test_a_worker_can_verify_a_signature_and_never_sees_the_token(self):
        body = b'\xef\xbb\xbf{"paid": 12.0}\r\n'
        signature = hmac.new(b"shared", body, "sha256").hexdigest()
        for url in self.urls:
            sent = [
                ("Shop-Signature", signature),
                ("X-Tag", "one"),
                ("X-Tag", 'two "$(id)"'),
                ("X-City", "Köln".encode("latin-1")),
                ("Authorization", "Bearer the-senders-own"),
                ("X-Original-URI", url),
                ("X-Escaped", "".join(f"%{byte:02x}" for byte in self.narrow.encode())),
                ("Cookie", "session=1"),
            ]
            headers, digest = self.deliver(url, body, sent)
            self.assertEqual(digest, hashlib.sha256(body).hexdigest())
            expected = {
                "shop-signature": signature,
                "x-tag": 'one, two "$(id)"',
                "x-city": "Köln",
                "authorization": "Bearer the-senders-own",
                "host": self.node.http,
                "content-length": str(len(body)),
            }
            self.assertEqual(headers, expected)
        in_header = [("Authorization", f"Bearer {self.token}")]
        headers, _ = self.deliver(urllib.parse.urlsplit(self.urls[0]).path, b"", in_header)
        self.assertNotIn("authorization", headers)

    def test_a_foreign_authorization_header_needs_a_valid_token_in_the_url(self):
        own = [("Authorization", "Bearer the-senders-own")]
        self.assertEqual(self.send(self.queue_url, b"event", own)[0], 200)
        self.assertEqual(self.bodies(), ["event"])
        for url in [*self.urls, self.queue_url]:
            self.assertEqual(self.send(url + "x", b"event", own)[0], 401, url)

    def test_compressed_bodies_are_decoded(self):
        body = b'{"items": [%s1]}' % (b"1, " * 100_000)
        halves = gzip.compress(body[:9]) + gzip.compress(body[9:])
        encodings = [("gzip", gzip.compress(body)), ("X-GZIP", halves)]
        encodings += [("deflate", zlib.compress(body)), ("deflate", zlib.compress(body)[2:-4])]
        for name, encoded in encodings:
            sent = [("Content-Encoding", name)]
            for url in self.urls:
                headers, digest = self.deliver(url, encoded, sent)
                self.assertEqual(digest, hashlib.sha256(body).hexdigest())
                self.assertNotIn("content-encoding", headers)
            self.assertEqual(self.send(self.queue_url, encoded, sent)[0], 200)
        self.assertEqual(self.bodies(), [body.decode()] * 4)
        _, digest = self.deliver(self.urls[0], b"decoded", [("Content-Encoding", "gzip")])
        self.assertEqual(digest, hashlib.sha256(b"decoded").hexdigest())
        headers, digest = self.deliver(self.urls[0], b"\x1b\x03", [("Content-Encoding", "br")])
        self.assertEqual(headers["content-encoding"], "br")
        self.assertEqual(digest, hashlib.sha256(b"\x1b\x03").hexdigest())
        for url in [*self.urls, self.queue_url]:
            status, answer = self.send(
                url, gzip.compress(body)[:-20], [("Content-Encoding", "gzip")]
            )
            self.assertEqual(status, 400, answer)

    def test_the_quota_applies_to_the_decoded_body(self):
        largest, compressed = b"x" * 2**20, [("Content-Encoding", "gzip")]
        for url in self.urls:
            self.assertEqual(self.deliver(url, largest)[1], hashlib.sha256(largest).hexdigest())
        self.assertEqual(self.send(self.queue_url, largest)[0], 200)
        for url in [*self.urls, self.queue_url]:
            for body, sent in [(largest + b"x", []), (gzip.compress(largest * 50), compressed)]:
                status, answer = self.send(url, body, sent)
                self.assertEqual(status, 413)
                self.assertIn("1048576", json.dumps(answer))
        self.assertIn("webhook_bytes_max", self.send(self.urls[0], largest * 2)[1]["detail"])
        self.set_quota("--webhook-bytes-max", str(3 * 2**20))
        digest = self.deliver(self.urls[0], largest * 3)[1]
        self.assertEqual(digest, hashlib.sha256(largest * 3).hexdigest())

    def test_a_redelivery_with_other_headers_is_one_task(self):
        sent = [[("Idempotency-Key", "event-7"), ("X-Delivery", str(n))] for n in range(2)]
        first, second = (self.send(self.urls[0], b"same", headers) for headers in sent)
        self.assertEqual(first, second)
        task = self.ended(first[1]["id"])
        self.assertEqual(task["payload"], "same")
        again = self.ok(self.call("POST", f"{self.v1}/tasks/{task['id']}/retry", {}))
        self.assertIn('"0"', self.log_of(again["id"]))

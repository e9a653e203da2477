"""Attribute names with letters outside ASCII, wherever attributes appear."""

import json

import pytest

from sqs_queue_support import INVALID, SqsQueueTest, attributes_md5, string
from sqs_support import call_query
from testkit import wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver

ATTRIBUTES = {"größe": string("1"), "grün": string("2"), "大" * 256: string("3")}


@pytest.mark.nightly("long-operations")
class Names(SqsQueueTest):
    config = ALLOW_LOOPBACK

    def test_both_sqs_protocols_return_them_with_their_digest(self) -> None:
        url = self.create()
        sent = self.post(url, MessageAttributes=ATTRIBUTES)
        self.assertEqual(sent["MD5OfMessageAttributes"], attributes_md5(ATTRIBUTES))
        (message,) = self.receive(url, MessageAttributeNames=list(ATTRIBUTES), VisibilityTimeout=0)
        self.assertEqual(message["MessageAttributes"], ATTRIBUTES)
        self.assertEqual(message["MD5OfMessageAttributes"], attributes_md5(ATTRIBUTES))
        fields = {"Action": "ReceiveMessage", "MessageAttributeName.1": "grö.*"}
        self.assertIn("<Name>größe</Name>", call_query(url, self.key, fields).body.decode())
        for name in ("a§", "ö" * 257, "a\u2028b"):
            with self.refused(INVALID):
                self.post(url, MessageAttributes={name: string("1")})

    def test_a_push_percent_encodes_them(self) -> None:
        receiver = self.enterContext(Receiver())
        push = {"subscribers": [{"name": "s", "url": receiver.url("/hook")}]}
        self.ok(self.call("PUT", f"{self.v1}/queues/q", {"push": push}))
        self.bessemer("queue", "post", "q", "body", "--attribute", "größe=groß")
        (request,) = receiver.wait("/hook")
        self.assertEqual(request.headers["Bessemer-Attribute-gr%C3%B6%C3%9Fe"], "gro%C3%9F")
        self.assertEqual(request.headers["Bessemer-Attributes"], "gr%C3%B6%C3%9Fe=String")

    def test_a_worker_reads_them_and_its_result_carries_them(self) -> None:
        self.put_code("w", 'cat "$ATTRIBUTES_FILE" >"$RESULT_FILE"', on_success={"queue": "out"})
        self.ok(self.call("PUT", f"{self.v1}/queues/q", {"worker": {"code": "w"}}))
        url, attribute = self.create("out"), {"type": "String", "value": "1"}
        messages = [{"body": "", "attributes": {"größe": attribute}}]
        self.ok(self.call("POST", f"{self.v1}/queues/q/messages", {"messages": messages}))
        (result,) = wait_until(
            "the result", 60, lambda: self.receive(url, MessageAttributeNames=["größe"])
        )
        self.assertEqual(json.loads(result["Body"]), {"größe": attribute})
        self.assertEqual(result["MessageAttributes"], {"größe": string("1")})

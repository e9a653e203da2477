"""Shorthands for the tests of SQS actions."""

import contextlib
import hashlib
import json
from collections.abc import Iterator
from typing import Any

import botocore.exceptions
from sqs_support import SqsTest

PREFIX = "AWS.SimpleQueueService."
QUEUE_MISSING = PREFIX + "NonExistentQueue"
INVALID = "InvalidParameterValue"


def md5(text: str) -> str:
    return hashlib.md5(text.encode()).hexdigest()


def attributes_md5(attributes: dict[str, dict[str, Any]]) -> str:
    """The digest by which the Java and PHP SDKs verify message attributes."""

    def sized(data: bytes) -> bytes:
        return len(data).to_bytes(4, "big") + data

    digest = hashlib.md5()
    for name, value in sorted(attributes.items()):
        digest.update(sized(name.encode()) + sized(value["DataType"].encode()))
        if "BinaryValue" in value:
            digest.update(b"\2" + sized(value["BinaryValue"]))
        else:
            digest.update(b"\1" + sized(value["StringValue"].encode()))
    return digest.hexdigest()


def string(value: str) -> dict[str, str]:
    return {"DataType": "String", "StringValue": value}


def bodies(messages: list[dict[str, Any]]) -> list[str]:
    return [message["Body"] for message in messages]


class SqsQueueTest(SqsTest):
    def setUp(self) -> None:
        super().setUp()
        # The server's checks are under test, and not those of the SDK.
        self.sqs = self.client(self.key, parameter_validation=False)

    def create(self, name: str = "q", **attributes: Any) -> str:
        if name.endswith(".fifo"):
            attributes["FifoQueue"] = "true"
        texts = {key: str(value) for key, value in attributes.items()}
        return self.sqs.create_queue(QueueName=name, Attributes=texts)["QueueUrl"]

    def arn(self, name: str) -> str:
        return f"arn:aws:sqs:us-east-1:{self.key.account}:{name}"

    def redrive_policy(self, target: str, count: int | str = 1) -> str:
        return json.dumps({"deadLetterTargetArn": self.arn(target), "maxReceiveCount": count})

    def attributes(self, url: str) -> dict[str, str]:
        return self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]

    def counts(self, url: str) -> tuple[int, ...]:
        """Visible, in flight and delayed."""
        found = self.attributes(url)
        kinds = ("", "NotVisible", "Delayed")
        return tuple(int(found[f"ApproximateNumberOfMessages{kind}"]) for kind in kinds)

    def post(self, url: str, body: str = "body", **options: Any) -> dict[str, Any]:
        return self.sqs.send_message(QueueUrl=url, MessageBody=body, **options)

    def receive(self, url: str, count: int = 10, **options: Any) -> list[dict[str, Any]]:
        response = self.sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=count, **options)
        return response.get("Messages", [])

    def delete(self, url: str, message: dict[str, Any]) -> None:
        self.sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

    def hide(self, url: str, message: dict[str, Any], seconds: int) -> None:
        self.sqs.change_message_visibility(
            QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds
        )

    @contextlib.contextmanager
    def refused(self, code: str, text: str = "", status: int = 400) -> Iterator[None]:
        with self.assertRaises(botocore.exceptions.ClientError) as caught:
            yield
        response = caught.exception.response
        found = response["Error"]["Code"], response["ResponseMetadata"]["HTTPStatusCode"]
        self.assertEqual(found, (code, status), response["Error"])
        self.assertIn(text, response["Error"]["Message"])

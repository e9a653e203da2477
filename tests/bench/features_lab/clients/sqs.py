"""The SQS API, from boto3, with the endpoint and the access key of `bessemer dev`."""

import json
import os
import pathlib
from collections.abc import Sequence
from typing import Any

import boto3
from features_lab.clients.base import Client, Run, chunks

BATCH_MAX = 10


class Sqs(Client):
    def __init__(self) -> None:
        os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
        access = json.loads(pathlib.Path(os.environ["CLUSTER_FILE"]).read_text())["sqs"]
        self.sqs = boto3.client(
            "sqs",
            endpoint_url=os.environ["BESSEMER_URL"],
            region_name="us-east-1",
            aws_access_key_id=access["access_key_id"],
            aws_secret_access_key=access["secret_access_key"],
        )

    def prepare(self, load: str, name: str, inputs: list[Any]) -> Run:
        return super().prepare(load, self.sqs.get_queue_url(QueueName=name)["QueueUrl"], inputs)

    def post(self, queue: str, bodies: Sequence[str]) -> None:
        for some in chunks(bodies, BATCH_MAX):
            entries = [{"Id": str(index), "MessageBody": body} for index, body in enumerate(some)]
            self.sqs.send_message_batch(QueueUrl=queue, Entries=entries)

    def take(self, queue: str, count: int) -> Sequence[str]:
        bodies = list[str]()
        while len(bodies) < count:
            messages = self.sqs.receive_message(
                QueueUrl=queue, MaxNumberOfMessages=BATCH_MAX, WaitTimeSeconds=20
            )["Messages"]
            entries = [
                {"Id": str(index), "ReceiptHandle": message["ReceiptHandle"]}
                for index, message in enumerate(messages)
            ]
            self.sqs.delete_message_batch(QueueUrl=queue, Entries=entries)
            bodies += [message["Body"] for message in messages]
        return bodies


if __name__ == "__main__":
    Sqs().serve()

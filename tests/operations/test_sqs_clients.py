"""The AWS CLI, unmodified, against a real node."""

import json
import subprocess
import sys
import tempfile

import pytest

import sqs_support
from testkit import ClusterTest, dev_cluster, own_environment

TEXT = 'héllo <a href="x">&amp;</a>\r\n\t😀'


@pytest.mark.nightly("long-operations")
class AwsCliTest(ClusterTest):
    def aws(self, *arguments, status=0, **variables):
        # For SQS, version 1 of the CLI ignores AWS_ENDPOINT_URL and would contact AWS.
        options = ("--endpoint-url", self.variables["AWS_ENDPOINT_URL"], "--output", "json")
        done = subprocess.run(
            [sys.executable, "-m", "awscli", *options, "sqs", *arguments],
            env={**own_environment(), "PYTHONUTF8": "1", **self.variables, **variables},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            timeout=120,
        )
        self.assertEqual(done.returncode, status, done.stderr)
        return json.loads(done.stdout or "{}") if status == 0 else done.stderr

    def test_the_key_of_a_development_cluster_works_over_tls_and_after_a_restart(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        dev = dev_cluster(directory, nodes=1, tls=True)
        self.addCleanup(dev.stop)
        sqs = dev.start().info["sqs"]
        self.assertEqual(list(sqs), ["endpoint", "access_key_id", "secret_access_key"])
        self.assertEqual(sqs["endpoint"], dev.urls[0])
        key = sqs_support.Key(sqs["access_key_id"], sqs["secret_access_key"])
        self.variables = sqs_support.environment(sqs["endpoint"], key)
        self.variables["AWS_CA_BUNDLE"] = dev.info["ca_file"]

        url = self.aws("create-queue", "--queue-name", "cli")["QueueUrl"]
        self.assertRegex(url, rf"^{sqs['endpoint']}/\d{{12}}/cli$")
        queue = ("--queue-url", url)
        attributes = {"size": {"DataType": "Number", "StringValue": "7"}}
        message = ("--message-body", TEXT, "--message-attributes", json.dumps(attributes))
        sent = self.aws("send-message", *queue, *message)

        worker_token = dev.info["worker_token"]
        dev.stop()
        self.assertEqual(dev.start().info["sqs"], sqs)
        self.assertEqual(dev.info["worker_token"], worker_token)
        (got,) = self.aws("receive-message", *queue, "--message-attribute-names", "All")["Messages"]
        self.assertEqual((got["MessageId"], got["Body"]), (sent["MessageId"], TEXT))
        self.assertEqual(got["MessageAttributes"], attributes)
        self.aws("delete-message", *queue, "--receipt-handle", got["ReceiptHandle"])
        self.assertEqual(dev.ask(0, "GET", "/cli").body["queue"]["size"], 0)
        refused = self.aws("list-queues", status=255, AWS_SECRET_ACCESS_KEY="wrong")
        self.assertIn("(SignatureDoesNotMatch)", refused)

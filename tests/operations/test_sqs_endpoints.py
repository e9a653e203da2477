"""AWS clients that were set up for another server: its account number, path or other services."""

import json
from collections.abc import Callable

from botocore.exceptions import ClientError
from sqs_support import FORM_TYPE, Key, SqsTest, call_query, client, send, sign


class Endpoints(SqsTest):
    def error(self, action: Callable, **parameters: object) -> tuple[str, str]:
        with self.assertRaises(ClientError) as raised:
            action(**parameters)
        error = raised.exception.response["Error"]
        return error["Code"], error["Message"]

    def test_another_account_number_is_answered_with_the_own(self) -> None:
        sqs, other = self.sqs, "0" * 12
        url = sqs.create_queue(QueueName="a")["QueueUrl"]
        missing, text = self.error(sqs.purge_queue, QueueUrl=url + "b")
        self.assertEqual(text, "The specified queue does not exist.")
        for without_account in "http://nonsense", f"{self.node.url}/queue/a":
            self.assertEqual(self.error(sqs.purge_queue, QueueUrl=without_account), (missing, text))
        arn = f"arn:aws:sqs:elasticmq:{other}:a"
        policy = {"RedrivePolicy": json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 1})}
        for expected, action, parameters in [
            (missing, sqs.purge_queue, {"QueueUrl": f"{self.node.url}/{other}/a"}),
            (missing, sqs.get_queue_url, {"QueueName": "a", "QueueOwnerAWSAccountId": other}),
            ("InvalidParameterValue", sqs.create_queue, {"QueueName": "b", "Attributes": policy}),
            ("ResourceNotFoundException", sqs.start_message_move_task, {"SourceArn": arn}),
        ]:
            code, message = self.error(action, **parameters)
            self.assertEqual(code, expected)
            self.assertIn(self.key.account, message)

    def test_an_endpoint_may_have_a_path(self) -> None:
        for path in ["/sqs", "/aws/sqs/", "/v1", "/v1/"]:
            sqs = client(self.node.url + path, self.key)
            self.addCleanup(sqs.close)
            sqs.send_message(QueueUrl=sqs.create_queue(QueueName="a")["QueueUrl"], MessageBody="m")
        url = f"{self.node.url}/sqs/{self.key.account}/a"
        for method in ["GET", "POST"]:
            reply = call_query(url, self.key, {"Action": "ReceiveMessage"}, method)
            self.assertIn(b"<Body>m</Body>", reply.body)
        hook = f"{self.node.url}{self.v3}/queues/a/webhook?oauth={self.token}"
        headers = sign(self.key, "POST", hook, b"m", service="execute-api")
        self.assertEqual(send("POST", hook, b"m", headers).status, 200)

    def test_sts_identifies_any_key_and_does_nothing_else(self) -> None:
        key = self.create_key(allow=["post:a"])
        sts = self.client(key, service="sts")
        found = sts.get_caller_identity()
        self.assertEqual((found["Account"], found["UserId"]), (key.account, key.id))
        self.assertEqual(found["Arn"], f"arn:aws:iam::{key.account}:user/{key.id}")
        self.assertIn("GetSessionToken is not offered", self.error(sts.get_session_token)[1])
        wrong = self.client(Key(key.id, "wrong"), service="sts")
        self.assertEqual(self.error(wrong.get_caller_identity)[0], "SignatureDoesNotMatch")
        request = ("POST", self.node.url, b"Action=ListQueues")
        headers = sign(self.key, *request, {"Content-Type": FORM_TYPE}, service="sts")
        self.assertEqual(send(*request, headers).code, "InvalidAction")

    def test_other_services_are_not_offered(self) -> None:
        for service, action, parameters in [
            ("sns", "list_topics", {}),
            ("dynamodb", "list_tables", {}),
            ("lambda", "list_functions", {}),
            ("route53", "list_hosted_zones", {}),
            ("ec2", "describe_regions", {}),
            ("s3", "put_object", {"Bucket": "bucket", "Key": "k", "Body": b"a"}),
        ]:
            other = self.client(self.key, service=service)
            code, message = self.error(getattr(other, action), **parameters)
            self.assertEqual(code, "UnsupportedOperation", service)
            self.assertIn(f"{service} is not offered", message)

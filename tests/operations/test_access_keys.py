"""Access keys and Signature Version 4 on real nodes. botocore signs, as an independent oracle."""

import concurrent.futures
import datetime
import http.client
import json
import os
import time
import urllib.parse
from unittest import mock

import pytest

import botocore.auth
import botocore.awsrequest
import botocore.exceptions
from recovery_support import RecoveryTest
from sqs_support import (
    FORM_TYPE,
    Key,
    SqsTest,
    call_json,
    call_query,
    create_key,
    credentials,
    json_headers,
    send,
    sign,
    signed,
    start_nodes,
)
from testkit import ADMIN_TOKEN, wait_until

MISMATCH, UNKNOWN = (403, "SignatureDoesNotMatch"), (403, "InvalidClientTokenId")
OK = (200, "")


def outcome(reply):
    return reply.status, reply.code


def probe(node, key):
    return outcome(call_json(node.url, key, "ListQueues"))


def clock_off_by(**offset):
    """Makes botocore sign with another time."""
    now = datetime.datetime.now(datetime.UTC) + datetime.timedelta(**offset)
    return mock.patch("botocore.auth.get_current_datetime", return_value=now.replace(tzinfo=None))


class KeysTest(SqsTest):
    def denied(self, call, **arguments):
        with self.assertRaises(botocore.exceptions.ClientError) as raised:
            call(**arguments)
        error = raised.exception.response["Error"]
        self.assertEqual(error["Code"], "AccessDenied", error)
        return error["Message"]

    def test_the_cli_creates_lists_and_revokes(self):
        printed = self.output("access-key", "create", "--name", "shop", "--allow", "read:a-*")
        form = r"^AWS_ACCESS_KEY_ID=BSMK[0-9A-F]{16}\nAWS_SECRET_ACCESS_KEY=[0-9a-f]{40}\n$"
        self.assertRegex(printed, form)
        key = Key(*(line.partition("=")[2] for line in printed.split()))
        self.assertEqual(probe(self.node, key), OK)
        listed = self.output("access-key", "list")
        self.assertRegex(listed, rf"{key.id} +{self.key.account} +scoped +shop +- +read:a-\*")
        self.assertRegex(listed, rf"{self.key.id} +\d{{12}} +owner")

        useless = self.run_cli("access-key", "create", "--allow", "invoke:*")
        self.assertEqual(useless.returncode, 2)
        self.assertIn("only on queues", useless.stderr)

        for wrong in (key.secret, self.token):
            refused = self.run_cli("access-key", "revoke", wrong)
            self.assertEqual(refused.returncode, 2)
            self.assertNotIn(wrong, refused.stderr)
        self.assertEqual(self.output("access-key", "revoke", key.id), "revoked\n")
        self.assertEqual(probe(self.node, key), UNKNOWN)
        self.assertEqual(self.run_cli("access-key", "revoke", key.id).returncode, 3)

        self.sqs.create_queue(QueueName="q")
        audit = self.ok(self.call("GET", f"{self.v1}/audit"))["records"]
        changes = [(r["action"], r["target"]) for r in audit if r["result"] == "ok"]
        self.assertIn(("create_access_key", key.id), changes)
        self.assertIn(("revoke_access_key", key.id), changes)
        self.assertEqual(audit[0]["actor"], f"access_key:{self.key.id}")
        self.assertNotIn(key.secret, listed + json.dumps(audit) + self.node.log())

    def test_keys_and_tokens_share_a_quota_and_nothing_else(self):
        ids = sorted([self.key.id, self.create_key().id, self.create_key().id])
        pages = [f"{self.v1}/access-keys?per_page=2&previous={after}" for after in ("", ids[1])]
        pages = [self.ok(self.call("GET", page))["access_keys"] for page in pages]
        self.assertEqual([[key["id"] for key in page] for page in pages], [ids[:2], ids[2:]])
        self.assertNotIn("secret", pages[0][0])
        (token,) = self.ok(self.call("GET", f"{self.v1}/tokens?per_page=2"))["tokens"]
        self.assertEqual(self.call("DELETE", f"{self.v1}/access-keys/{token['id']}").status, 404)
        pasted = self.call("DELETE", f"{self.v1}/access-keys/{self.key.secret}")
        self.assertNotIn(self.key.secret, str(pasted))

        key_id, secret = self.key.id, self.key.secret
        for bearer in (
            key_id,
            secret,
            f"bsm_{key_id}_{'0' * 64}",
            f"bsm_{key_id[4:].lower()}_{'0' * 64}",
        ):
            self.assertEqual(self.node.call("GET", f"{self.v1}/queues", token=bearer).status, 401)
        for as_key in (Key(token["id"], self.token), Key(ADMIN_TOKEN, ADMIN_TOKEN)):
            self.assertEqual(probe(self.node, as_key), UNKNOWN)
        self.assertEqual(signed(self.key, "GET", f"{self.node.url}{self.v1}/queues").status, 401)

        self.ok(self.node.call("PATCH", self.v1, {"quota": {"tokens_max": 4}}))
        refused = self.call("POST", f"{self.v1}/access-keys", {"role": "reader"})
        self.assertEqual(refused.body["code"], "OverQuota", refused)

    def test_only_its_creator_gets_a_key_again_by_a_retry(self):
        def create(token):
            return self.node.call("POST", f"{self.v1}/access-keys", {"role": "member"}, token, "k")

        first = self.ok(create(self.token))
        self.assertEqual(self.ok(create(self.token)), first)
        other = self.ok(self.call("POST", f"{self.v1}/tokens", {"role": "owner"}))["token"]
        self.assertEqual(create(other).body["code"], "RetryKeyMismatch")
        self.ok(self.call("DELETE", f"{self.v1}/access-keys/{first['id']}"))
        self.assertEqual(create(self.token).body["code"], "TokenMissing")

    def test_roles_and_permissions_are_those_of_tokens(self):
        orders, payroll = (
            {"QueueUrl": self.sqs.create_queue(QueueName=name)["QueueUrl"]}
            for name in ("orders-eu", "payroll")
        )
        self.assertEqual(orders["QueueUrl"], f"{self.node.url}/{self.key.account}/orders-eu")
        producer = self.client(self.create_key(allow=["post:orders-*"]))
        producer.send_message(**orders, MessageBody="one")
        why = self.denied(producer.send_message, **payroll, MessageBody="two")
        self.assertIn("post:payroll, which this access key lacks", why)
        for call in (producer.receive_message, producer.purge_queue, producer.delete_queue):
            self.denied(call, **orders)

        reader = self.client(self.create_key(role="reader"))
        self.assertEqual(len(reader.list_queues()["QueueUrls"]), 2)
        self.denied(reader.receive_message, **orders)
        self.denied(reader.create_queue, QueueName="new")
        member = self.client(self.create_key(role="member"))
        self.assertIn("owner role", self.denied(member.delete_queue, **payroll))

        consumer = self.client(self.create_key(allow=["consume:orders-*", "read:orders-*"]))
        self.assertEqual(consumer.list_queues()["QueueUrls"], [orders["QueueUrl"]])
        self.denied(consumer.get_queue_attributes, **payroll, AttributeNames=["All"])
        self.denied(consumer.send_message, **orders, MessageBody="three")
        messages = consumer.receive_message(**orders, MaxNumberOfMessages=10)["Messages"]
        self.assertEqual([message["Body"] for message in messages], ["one"])

    def test_a_key_ends_with_its_project_and_reaches_no_other(self):
        url = self.sqs.create_queue(QueueName="q")["QueueUrl"]
        self.create_project("another")
        other = create_key(self.node, "another")
        self.assertNotEqual(other.account, self.key.account)
        sent = call_json(self.node.url, other, "SendMessage", {"QueueUrl": url, "MessageBody": "x"})
        self.assertIn(sent.status, (400, 403))
        self.assertNotIn("Messages", self.sqs.receive_message(QueueUrl=url))
        self.assertEqual(self.call("DELETE", f"{self.v1}/access-keys/{other.id}").status, 404)
        self.assertEqual(probe(self.node, other), OK)

        self.ok(self.node.call("DELETE", "/v1/projects/another"))
        self.create_project("another")
        wait_until("the key is refused", 30, lambda: probe(self.node, other) == UNKNOWN)

    def test_an_expired_or_revoked_key_gets_nothing_more(self):
        self.assertEqual(probe(self.node, self.create_key(expires_at_ms=1)), UNKNOWN)
        later = self.create_key(expires_at_ms=int(time.time() + 3600) * 1000)
        url = self.sqs.create_queue(QueueName="q")["QueueUrl"]
        receive = {"QueueUrl": url, "WaitTimeSeconds": 20}
        with concurrent.futures.ThreadPoolExecutor() as pool:
            poll = pool.submit(call_json, self.node.url, later, "ReceiveMessage", receive)
            wait_until("a long poll", 30, lambda: self.node.metric("bessemer_long_polls_waiting"))
            self.ok(self.call("DELETE", f"{self.v1}/access-keys/{later.id}"))
            self.sqs.send_message(QueueUrl=url, MessageBody="kept")
            self.assertEqual(outcome(poll.result()), UNKNOWN)
        self.assertEqual(self.sqs.receive_message(**receive)["Messages"][0]["Body"], "kept")

    def test_a_signature_covers_the_whole_request(self):
        url = self.sqs.create_queue(QueueName="q")["QueueUrl"]
        body = json.dumps({"QueueUrl": url, "MessageBody": "signed"}).encode()
        headers = sign(self.key, "POST", url, body, json_headers("SendMessage"))
        failures = 'bessemer_auth_failures_total{reason="signature"}'
        before = self.node.metric(failures)
        changes = [
            (url, body.replace(b"signed", b"forged"), {}),
            (self.node.url, body, {}),
            (f"{url}?a=b", body, {}),
            (url, body, {"X-Amz-Target": "AmazonSQS.PurgeQueue"}),
            (url, body, {"Host": "localhost"}),
            (url, body, {"Authorization": headers["Authorization"].replace("us-east", "eu-west")}),
            (url, body, sign(Key(self.key.id, "wrong"), "POST", url, body, headers)),
            (url, body, {"Authorization": headers["Authorization"].replace("/sqs/", "/sts/")}),
        ]
        unsigned = {**json_headers("SendMessage"), "X-Amz-Content-Sha256": "UNSIGNED-PAYLOAD"}
        changes.append((url, body, sign(self.key, "POST", url, body, unsigned)))
        for target, data, changed in changes:
            reply = send("POST", target, data, headers | changed)
            self.assertEqual(outcome(reply), MISMATCH, (target, data, changed))
        self.assertEqual(self.node.metric(failures), before + len(changes))
        reply = send("POST", url, body, json_headers("SendMessage"))
        self.assertEqual(outcome(reply), (403, "MissingAuthenticationToken"))
        reply = send("POST", url, body, headers | {"Authorization": f"Bearer {self.token}"})
        self.assertEqual(outcome(reply), (400, "IncompleteSignature"))
        self.assertNotIn(self.token.encode(), reply.body)
        self.assertNotIn("Messages", self.sqs.receive_message(QueueUrl=url))
        self.assertEqual(outcome(send("POST", url, body, headers)), OK)

    def test_unusual_requests_have_the_canonical_form_of_botocore(self):
        url = self.sqs.create_queue(QueueName="q")["QueueUrl"]
        text = "a b+c/d=e&f%g~h*é😀"
        fields = {"Action": "SendMessage", "MessageBody": text, "a": "", "a-b": "1", "aB": "2"}
        self.assertEqual(outcome(call_query(url, self.key, fields, "GET")), OK)
        self.assertEqual(self.sqs.receive_message(QueueUrl=url)["Messages"][0]["Body"], text)
        for region, more in [
            ("eu-central-2", {"X-Odd": " a   b\t c ", "X-Empty": ""}),
            ("local", {"Date": "replaced by the signer", "X-Amz-Security-Token": "ignored"}),
        ]:
            root, body = self.node.url, b"Action=ListQueues"
            headers = sign(
                self.key, "POST", root, body, {"Content-Type": FORM_TYPE, **more}, region
            )
            self.assertEqual(outcome(send("POST", root, body, headers)), OK, headers)
        escaped = call_query(url[:-1] + "%71", self.key, {"Action": "ListQueues"})
        self.assertEqual(outcome(escaped), OK)

    def test_stale_signatures_and_presigned_urls(self):
        for minutes, expected in [(-14, OK), (14, OK), (-17, MISMATCH), (17, MISMATCH)]:
            with clock_off_by(minutes=minutes):
                reply = call_json(self.node.url, self.key, "ListQueues")
            self.assertEqual(outcome(reply), expected, minutes)
        self.assertIn("Signature not yet current", reply.json()["message"])

        url = self.sqs.create_queue(QueueName="q")["QueueUrl"]

        def presign(expires):
            fields = {"Action": "SendMessage", "MessageBody": "a b+c"}
            query = urllib.parse.urlencode(fields)
            request = botocore.awsrequest.AWSRequest("GET", f"{url}?{query}")
            with clock_off_by(hours=-2):
                signer = botocore.auth.SigV4QueryAuth(credentials(self.key), "sqs", "r", expires)
                signer.add_auth(request)
            return request.url

        self.assertEqual(outcome(send("GET", presign(3600))), MISMATCH)
        valid = presign(3 * 3600)
        for changed in (valid.replace("10800", "10801"), f"{valid}&DelaySeconds=9"):
            self.assertEqual(outcome(send("GET", changed)), MISMATCH)
        self.assertEqual(outcome(send("GET", valid)), OK)
        messages = self.sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
        self.assertEqual([message["Body"] for message in messages], ["a b+c"])

    def test_an_unknown_key_is_refused_before_its_body_is_sent(self):
        failures = 'bessemer_auth_failures_total{reason="invalid"}'
        before = self.node.metric(failures)
        for key_id in ("BSMK" + "0" * 16, "AKIAIOSFODNN7EXAMPLE"):
            headers = sign(Key(key_id, "x"), "POST", self.node.url, b"", json_headers("ListQueues"))
            connection = http.client.HTTPConnection(self.node.http, timeout=60)
            self.addCleanup(connection.close)
            announced = {"Content-Length": "1000000", "Expect": "100-continue"}
            connection.request("POST", "/", None, headers | announced)
            self.assertEqual(connection.sock.recv(12), b"HTTP/1.1 403")
        self.assertEqual(self.node.metric(failures), before + 2)


class ClusterKeysTest(RecoveryTest):
    @pytest.mark.slow
    def test_a_key_works_on_every_node_through_rotation_and_restore(self):
        nodes = start_nodes(self, 3, groups=2)
        keys = []
        for project in "ac":
            self.create_project(project)
            keys.append(create_key(nodes[0], project))
            self.assertEqual([probe(node, keys[-1]) for node in nodes[::-1]], [OK] * 3)
        revoked = keys.pop()
        self.api(nodes[1], "DELETE", f"/v1/projects/c/access-keys/{revoked.id}")
        for node in nodes:
            wait_until("a refusal", 30, lambda node=node: probe(node, revoked) == UNKNOWN)

        key_file, partial = self.directory / "encryption.key", self.directory / "partial"
        old, new = key_file.read_text(), "6b" * 32 + "\n"
        partial.touch(0o600)
        partial.write_text(new + old)
        os.replace(partial, key_file)

        def rotated():
            done = self.cli("secret", "rotate", "--json")
            return done.returncode == 0 and json.loads(done.stdout)["reencrypted"]

        self.assertEqual(wait_until("a rotation", 60, rotated, 0.2), 1)
        backup = self.directory / "keys.backup"
        self.succeed("backup", "create", backup)
        for node in nodes:
            node.kill()
        for path in filter(os.path.isfile, self.directory.rglob("*")):
            for key in (*keys, revoked):
                self.assertNotIn(key.secret.encode(), path.read_bytes(), path)

        key_file.write_text(old)
        (node,) = self.create_nodes(1, groups=2, encryption_key_file=str(key_file))
        self.restore(node, backup, "--allow-missing-keys")
        node.start()
        self.wait_ready()
        reply = call_json(node.url, keys[0], "ListQueues")
        self.assertGreaterEqual(reply.status, 500)
        self.assertIn("encryption_key_file", reply.json()["message"])
        key_file.write_text(new)
        wait_until("the key works", 60, lambda: probe(node, keys[0]) == OK)
        self.assertEqual(probe(node, revoked), UNKNOWN)
        self.assertEqual(create_key(node, "a").account, keys[0].account)

"""Ordinary clients against `bessemer dev --tls`: curl, Python grpcio and `iron-mq`."""

import json
import os
import pathlib
import stat
import tempfile
import urllib.parse
from unittest import mock

import pytest
import requests

import grpc
from iron_mq import IronMQ
from testkit import binary, dev_cluster
from tls_support import GeneratingTest

CURL_UNTRUSTED = 60


def field(number, value):
    """A length-delimited protobuf field of fewer than 128 bytes."""
    return bytes([number << 3 | 2, len(value)]) + value


@pytest.mark.nightly("long-operations")
class TlsClientsTest(GeneratingTest):
    @classmethod
    def setUpClass(cls):
        directory = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.cluster = cls.enterClassContext(dev_cluster(directory, tls=True))
        cls.info = cls.cluster.info

    def bodies(self, queue):
        messages = self.ok(self.cluster.ask(0, "GET", f"/{queue}/messages?n=100"))["messages"]
        return [message["body"] for message in messages]

    def test_curl(self):
        def post(url, body, *options, status=0):
            self.run_program(
                "curl", "-sS", "--fail", *options,
                "-H", f"Authorization: Bearer {self.info['token']}",
                "-H", "Content-Type: application/json",
                "-d", json.dumps({"messages": [{"body": body}]}),
                f"{url}{self.cluster.queues_path}/curl/messages", status=status,
            )

        trust, urls = ("--cacert", self.info["ca_file"]), self.cluster.urls
        post(urls[0], "default", *trust)
        post(urls[1], "no ALPN", *trust, "--no-alpn")
        post(urls[2].replace("127.0.0.1", "localhost"), "TLS 1.2", *trust, "-4", "--tls-max", "1.2")
        post(urls[0], "untrusted", status=CURL_UNTRUSTED)
        self.assertEqual(self.bodies("curl"), ["default", "no ALPN", "TLS 1.2"])

    def test_grpcio(self):
        def channel(ca_file):
            credentials = grpc.ssl_channel_credentials(pathlib.Path(ca_file).read_bytes())
            address = urllib.parse.urlsplit(self.cluster.urls[1]).netloc
            options = [("grpc.enable_http_proxy", 0)]
            return self.enterContext(grpc.secure_channel(address, credentials, options))

        def posting(body):
            project = self.info["project_id"].encode()
            return field(1, project) + field(2, b"grpc") + field(3, field(1, body))

        foreign = self.generate("init", "127.0.0.1")["ca_file"]
        call = {"metadata": [("authorization", f"Bearer {self.info['token']}")], "timeout": 30}
        post = "/bessemer.v1.QueueService/PostMessages"
        trusted = channel(self.info["ca_file"])
        trusted.unary_unary(post)(posting(b"unary"), **call)
        produce = trusted.stream_stream("/bessemer.v1.StreamService/Produce")
        frames = [posting(b"first"), field(3, field(1, b"second"))]
        self.assertTrue(list(produce(iter(frames), **call)))
        with self.assertRaises(grpc.RpcError) as refusal:
            channel(foreign).unary_unary(post)(posting(b"untrusted"), **call)
        self.assertEqual(refusal.exception.code(), grpc.StatusCode.UNAVAILABLE)
        self.assertEqual(self.bodies("grpc"), ["unary", "first", "second"])

    def test_iron_mq(self):
        node = urllib.parse.urlsplit(self.cluster.urls[2])
        access = {"project_id": self.info["project_id"], "token": self.info["token"]}
        queue = IronMQ(protocol="https", host=node.hostname, port=node.port, **access).queue("iron")
        self.enterContext(mock.patch.dict(os.environ, no_proxy="*"))
        self.assertRaises(requests.exceptions.SSLError, queue.post, "untrusted")
        os.environ["REQUESTS_CA_BUNDLE"] = self.info["ca_file"]
        queue.post("one", "two")
        [message] = queue.reserve(max=1)["messages"]
        queue.delete(message["id"], message["reservation_id"])
        self.assertEqual((message["body"], self.bodies("iron")), ("one", ["two"]))

    def test_the_cli_finds_the_ca(self):
        self.run_program(binary(), "queue", "post", "cli", "hi", "--dir", self.cluster.directory)
        self.assertEqual(self.bodies("cli"), ["hi"])

    def test_a_directory_gains_tls_and_keeps_its_keys_and_data(self):
        cluster = dev_cluster(self.work / "dev", nodes=1)
        with cluster:
            self.assertNotIn("ca_file", cluster.info)
            self.ok(cluster.ask(0, "POST", "/q/messages", {"messages": [{"body": "kept"}]}))
        cluster.tls, kept = True, set()
        for _ in range(2):
            with cluster:
                self.assertTrue(cluster.urls[0].startswith("https://"))
                self.assertEqual(self.ok(cluster.ask(0, "GET", "/q"))["queue"]["size"], 1)
            files = (pathlib.Path(cluster.info["ca_file"]), cluster.directory / "encryption.key")
            kept.add(tuple(file.read_text() for file in files))
        self.assertEqual(len(kept), 1)
        for name in ("ca.key", "encryption.key", "admin_token", "cluster.json", "node-1/node.key"):
            self.assertEqual(stat.S_IMODE((cluster.directory / name).stat().st_mode), 0o600, name)

"""Backups in S3, against moto. It ignores signatures: `backup_nightly.py` checks those."""

import importlib.util
import logging
import os
import unittest
import unittest.mock

import pytest

from backup_support import USAGE, BackupTest, S3Checks, Stub
from testkit import free_ports


@pytest.mark.slow
class MotoTest(S3Checks, BackupTest):
    @classmethod
    def setUpClass(cls):
        if not importlib.util.find_spec("moto"):
            raise unittest.SkipTest("moto is not installed")
        from moto.server import ThreadedMotoServer

        cls.enterClassContext(unittest.mock.patch.dict(os.environ, BackupTest.aws))
        logging.getLogger("werkzeug").setLevel(logging.ERROR)
        port = free_ports(1)
        server = ThreadedMotoServer("127.0.0.1", port, verbose=False)
        server.start()
        cls.addClassCleanup(server.stop)
        cls.use_store(f"127.0.0.1:{port}")

    @pytest.mark.nightly("long-operations")
    def test_a_listing_follows_pages_up_to_a_limit(self):
        self.nodes, paths = [], []
        token = b"<NextContinuationToken>more</NextContinuationToken>"
        page = b"<ListBucketResult>%s</ListBucketResult>" % token
        url = self.serve(Stub, status=200, content=page, paths=paths)
        process = self.spawn("list", "s3://backups/busy", AWS_ENDPOINT_URL=url)
        self.fails(process, USAGE, "too many keys")
        self.assertEqual(["token=more" in path for path in paths], [False] + [True] * 99)
        self.assertIn("prefix=busy%2F", paths[-1])

    @pytest.mark.nightly("long-operations")
    def test_unusable_settings_are_named(self):
        self.nodes = []
        for variables, text in [
            ({"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, "Set AWS_ACCESS_KEY_ID"),
            ({"AWS_SECRET_ACCESS_KEY": ""}, "Missing SecretAccessKey"),
            ({"AWS_ACCESS_KEY_ID": "pasted\r\n"}, "AWS_ACCESS_KEY_ID is invalid"),
            ({"AWS_ENDPOINT_URL": self.address}, "AWS_ENDPOINT_URL is invalid"),
        ]:
            self.fails(self.spawn("list", "s3://backups", **variables), USAGE, text)

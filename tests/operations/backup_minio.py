"""Backups in S3, against MinIO, which checks signatures. `./dev nightly` runs it.

It needs `minio` on the PATH or in `MINIO_BINARY`; conda-forge has it as `minio-server`.
"""

import os
import shutil
import subprocess
import tempfile
import unittest
import unittest.mock
import urllib.request

from backup_support import ACCESS_KEY, FAILURE, LAST_SUCCESS, SECRET_KEY, BackupTest, S3Checks
from support import die_with_parent, free_ports, wait_until


class MinioTest(S3Checks, BackupTest):
    @classmethod
    def setUpClass(cls):
        program = os.environ.get("MINIO_BINARY") or shutil.which("minio")
        if not program:
            raise unittest.SkipTest("minio is missing: install it, or set MINIO_BINARY")
        cls.enterClassContext(unittest.mock.patch.dict(os.environ, BackupTest.aws))
        directory = cls.enterClassContext(tempfile.TemporaryDirectory())
        address = f"127.0.0.1:{free_ports(1)}"
        server = subprocess.Popen(
            [program, "server", "--quiet", "--address", address, f"{directory}/data"],
            env={
                "HOME": directory,
                "PATH": os.environ["PATH"],
                "MINIO_ROOT_USER": ACCESS_KEY,
                "MINIO_ROOT_PASSWORD": SECRET_KEY,
                "MINIO_BROWSER": "off",
                "MINIO_UPDATE": "off",
            },
            preexec_fn=die_with_parent,
        )
        cls.enterClassContext(server)
        cls.addClassCleanup(server.kill)

        def is_ready():
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            try:
                with opener.open(f"http://{address}/minio/health/cluster", timeout=5):
                    return True
            except OSError:
                return False

        wait_until("MinIO", 120, is_ready)
        cls.use_store(address)

    def test_a_wrong_secret_is_refused_and_reported(self):
        right, self.aws = self.aws, self.aws | {"AWS_SECRET_ACCESS_KEY": "not-the-secret"}
        self.start_nodes(backup_target="s3://backups/wrong/")
        (node,) = self.nodes
        for command in ["create", "verify", "list"]:
            self.fails(self.spawn(command, "s3://backups/wrong/"), FAILURE, "access was denied")
        error = wait_until("a failure", 60, lambda: self.status().get("last_error"))["message"]
        self.assertIn("SignatureDoesNotMatch", error)
        self.assertNotIn("not-the-secret", error + node.log())
        self.assertGreater(node.metric("bessemer_backup_failures_total"), 0)
        self.assertEqual((node.metric(LAST_SUCCESS), self.keys("wrong/")), (0, []))

        node.environment |= right
        self.restart(node)
        self.wait_ready()
        last = self.wait_newer(node)
        self.assertEqual(self.backup("verify", last["location"], **right)["bytes"], last["bytes"])

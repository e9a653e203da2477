"""A test class whose tests share one node, and upload and run code on it."""

import os
import pathlib
import subprocess
import tempfile

from support import ClusterTest, binary, own_environment


class OneNodeTest(ClusterTest):
    """Each test has a project and a working directory of its own."""

    config = {}

    @classmethod
    def setUpClass(cls):
        cls.cluster = ClusterTest()
        cls.addClassCleanup(cls.cluster.doCleanups)
        (cls.node,) = cls.cluster.start_cluster(1, **cls.config)

    def setUp(self):
        self.project = self._testMethodName.replace("_", "-")[5:37]
        self.token = self.cluster.create_project(self.project)
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        folder = pathlib.Path(binary()).resolve().parent
        self.environment = {
            **own_environment(),
            "PATH": f"{folder}{os.pathsep}{os.environ['PATH']}",
            "BESSEMER_URL": self.node.url,
            "BESSEMER_PROJECT": self.project,
            "BESSEMER_TOKEN": self.token,
        }

    def execute(self, *command, status=0, **options):
        """Runs a command in the working directory and checks its exit status."""
        options = {"cwd": self.work, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE} | options
        done = subprocess.run(command, env=self.environment, text=True, timeout=180, **options)
        self.assertEqual(done.returncode, status, done)
        return done

    def bessemer(self, *arguments, **options):
        return self.execute(binary(), *arguments, **options)

    def output_of(self, code, payload=""):
        """Runs a task to its successful end and returns its log."""
        return self.bessemer("task", "submit", code, payload, "--follow").stdout

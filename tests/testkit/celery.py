"""A base class for tests of a Celery application: one node, project and worker for the class."""

import importlib
import json
import os
import pathlib
import subprocess
import sys
import unittest
from typing import Any
from unittest import mock

from testkit.cases import ClusterTest, ProjectTest
from testkit.cli import ROOT, binary, die_with_parent, own_environment
from testkit.wait import Failed, wait_until

SOURCES = ROOT / "tests/sdk_python"


class CeleryTest(ProjectTest):
    """`module` is in tests/sdk_python, and has an `app`. It is imported here too, as `tasks`.

    Both sides have the variable CELERY_TEST_DIR, which is `directory`.
    """

    module = ""
    worker_arguments: tuple[str, ...] = ("-c", "2")

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        owner = ClusterTest()
        cls.addClassCleanup(owner.doCleanups)
        owner.nodes = cls.nodes
        cls.token = owner.create_project("celery")
        cls.variables = {
            "BESSEMER_URL": ",".join(node.url for node in cls.nodes),
            "BESSEMER_PROJECT": "celery",
            "BESSEMER_TOKEN": cls.token,
            "CELERY_TEST_DIR": str(cls.directory),
            "PYTHONPATH": f"{ROOT}/sdk/python/src:{SOURCES}",
            "PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
        }
        created = owner.cli("token", "create", "--worker", "--json", env=cls.variables, status=0)
        cls.worker_token = json.loads(created.stdout)["token"]
        cls.enterClassContext(mock.patch.dict(os.environ, cls.variables))
        if cls.module:
            cls.worker_log = cls.directory / "worker.log"
            cls.worker = cls.start_worker(owner, cls.worker_log, cls.module, *cls.worker_arguments)
            cls.tasks = importlib.import_module(cls.module)
            cls.app = cls.tasks.app
            cls.app.set_current()

    @classmethod
    def start_worker(
        cls, owner: unittest.TestCase, log: pathlib.Path, module: str, *arguments: str, **env: str
    ) -> subprocess.Popen[bytes]:
        """Returns when it is ready. It runs until the cleanups of `owner`."""
        with open(log, "wb") as file:
            worker = subprocess.Popen(
                [binary(), "worker", "--celery", f"{module}:app", *arguments],
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                cwd=log.parent,
                env=own_environment() | cls.variables | {"BESSEMER_TOKEN": cls.worker_token} | env,
                preexec_fn=die_with_parent,
            )
        owner.addCleanup(worker.wait, 60)
        owner.addCleanup(worker.kill)

        def is_ready() -> bool:
            if worker.poll() is not None:
                raise Failed(f"The worker exited with {worker.returncode}: {log.read_text()}")
            return b" is ready" in log.read_bytes()

        wait_until("the worker is ready", 120, is_ready)
        return worker

    def setUp(self) -> None:
        self.use_project("celery", self.token)
        if self.module:
            start = self.worker_log.stat().st_size
            self.addCleanup(self.print_worker_log, start)

    def print_worker_log(self, start: int) -> None:
        print(self.worker_log.read_bytes()[start:][-6000:].decode(errors="replace"))

    def task_of(self, result: Any) -> dict[str, Any]:
        """The newest task with the id of an AsyncResult."""
        return self.ok(self.call("GET", f"{self.v1}/references/{result.id}"))["task"]

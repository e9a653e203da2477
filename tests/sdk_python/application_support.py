"""One application for a class of tests, in each of the ways in which the Python SDK runs."""

import shutil
import sys
from typing import Any

import bessemer
from testkit import ROOT, under_load
from worker_command_support import WorkerTest

SERVE = "import asyncio, bessemer, tasks; asyncio.run(bessemer.serve_async([tasks], concurrency=4))"


class ApplicationTest(WorkerTest):
    """Copies `application` to tasks.py."""

    application = ""
    manifest = ""
    config = {"runner_slots": 2, "runner_stacks": f"python={sys.executable}"}

    def setUp(self) -> None:
        super().setUp()
        shutil.copy(ROOT / "tests/sdk_python" / self.application, self.work / "tasks.py")
        self.environment["XDG_CACHE_HOME"] = str(self.tmp)
        self.write_manifest(self.manifest)
        self.connect()

    def connect(self) -> None:
        urls = [node.url for node in self.nodes]
        self.client = bessemer.Client(urls, project=self.project, token=self.token, timeout=120)
        self.seconds = under_load(60)

    def function(self, name: str, **options: Any) -> Any:
        return bessemer.function(name, **options).options(client=self.client)

    def deploy(self) -> None:
        self.bessemer("deploy")

    def start_worker(self) -> None:
        self.start("--threads=4", f"--python={sys.executable}").ready()

    def serve(self) -> None:
        (self.work / "bessemer.app.toml").write_text(f'name = "shop"\n{self.manifest}')
        self.start("--", sys.executable, "-c", SERVE).ready()


class Shared:
    """Installs the application once for the class, with the method that `install` names."""

    install = ""

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.owner = cls()
        cls.addClassCleanup(cls.owner.doCleanups)
        ApplicationTest.setUp(cls.owner)
        getattr(cls.owner, cls.install)()

    def setUp(self) -> None:
        self.use_project(self.owner.project, self.owner.token)
        self.connect()

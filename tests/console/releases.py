"""A Python application in a git repository, and real `bessemer worker` processes for it."""

import contextlib
import json
import os
import pathlib
import subprocess
import sys

from testkit import ROOT, Cluster, execute, spawn, temporary_directory, wait_until

GIT = {"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
AUTHOR = ("-c", "user.name=test", "-c", "user.email=test@example.com")


class Releases(contextlib.ExitStack):
    """Leaving the context kills the workers, and removes the repository."""

    def __init__(self, nodes: Cluster, project: str, application: str) -> None:
        super().__init__()
        self.nodes, self.project, self.application = nodes, project, application
        #: The repository's parent, where jobs can write without changing the checkout.
        self.directory: pathlib.Path = self.enter_context(temporary_directory())
        self.source = self.directory / "source"
        self.source.mkdir()
        self.git("init")
        self.started = 0
        created = nodes.cli(
            "token", "create", "--worker", "--name", "workers", "--json", project=project
        )
        self.token: str = json.loads(created.stdout)["token"]

    def git(self, *arguments: str) -> str:
        return execute("git", *AUTHOR, *arguments, cwd=self.source, env=GIT).stdout.strip()

    def commit(self, module: str) -> str:
        """Replaces `jobs.py`, and returns the commit. Running workers keep their code."""
        (self.source / "jobs.py").write_text(module)
        self.git("add", "jobs.py")
        self.git("commit", "--message", "Release")
        return self.git("rev-parse", "HEAD")

    def start(self, *options: str, processes: int = 1) -> subprocess.Popen[bytes]:
        """Starts a worker for the last commit, and waits until it takes tasks."""
        env = {
            "BESSEMER_URL": ",".join(self.nodes.urls),
            "BESSEMER_PROJECT": self.project,
            "BESSEMER_TOKEN": self.token,
            "PYTHONPATH": str(ROOT / "sdk/python/src"),
            "PYTHONDONTWRITEBYTECODE": "1",
            "TMPDIR": str(self.directory),
        }
        self.started += 1
        log = self.directory / f"worker-{self.started}.log"
        command = [self.nodes.binary, "worker", "jobs", "--app", self.application, *options]
        command += ["--python", sys.executable, "--processes", processes]
        worker = spawn("env", "-C", self.source, *command, log=log, env=env)
        self.callback(worker.wait)
        self.callback(worker.kill)

        def is_ready() -> bool:
            assert worker.poll() is None, f"the worker has exited: {log.read_text()}"
            return " is ready: " in log.read_text()

        wait_until("the worker is ready", 120, is_ready)
        return worker

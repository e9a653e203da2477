"""Three nodes for `jobs.py` and `flow.py`, with the job's package and an image of this Python."""

import argparse
import contextlib
import functools
import importlib.metadata
import io
import json
import os
import pathlib
import re
import sys
import sysconfig
import tarfile
import tomllib
import zipfile
from collections.abc import Iterator
from typing import Any

import testkit as clusters
from jobs_load import SLOTS, TIMEOUT_S, Call, Round, event, metered
from loads import Api, connect, create_project
from testkit import engine as containers

NODE_SLOTS = (2, 1, 1)
PYTHON = os.path.realpath(sys.executable)
IMAGE = "bessemer/bench-python:1"
LIBRARIES = ("boto3", "botocore", "s3transfer", "jmespath", "python-dateutil", "six", "urllib3")
HANDLER = ("--runtime", "python", "--handler", "jobs_task.handler")
BATCH = 100
POST_MAX = 500


def job_package(directory: pathlib.Path) -> pathlib.Path:
    """The job with the libraries that Celery's workers import, as pip installed them."""
    path = directory / "job.zip"
    if not path.exists():
        with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as package:
            for name in "jobs_task.py", "jobs_sdk.py":
                package.write(pathlib.Path(__file__).with_name(name), name)
            for module in (clusters.ROOT / "sdk/python/src/bessemer").glob("*.py"):
                package.write(module, f"bessemer/{module.name}")
            for library in LIBRARIES:
                for file in importlib.metadata.files(library) or []:
                    if ".." not in file.parts and os.path.exists(file.locate()):
                        package.write(file.locate(), str(file))
    return path


def python_image() -> bytes:
    """BusyBox, and this interpreter with its standard library at their paths on this machine."""
    library = pathlib.Path(sysconfig.get_path("stdlib"))
    linked = clusters.execute("ldd", PYTHON, *library.glob("lib-dynload/*.so")).stdout
    unused = re.compile(r"/(site-packages|test|idlelib|config-3[^/]*)$|\.opt-\d\.pyc$")
    packed = io.BytesIO(containers.image())
    with tarfile.open(fileobj=packed, mode="a") as archive:
        archive.add(library, filter=lambda entry: None if unused.search(entry.name) else entry)
        for path in {PYTHON, *re.findall(r"(/\S+) \(", linked)}:
            archive.add(os.path.realpath(path), os.path.normpath(path))
        for name in ("bin/python", "bin/python3"):
            link = tarfile.TarInfo(name)
            link.type, link.linkname = tarfile.SYMTYPE, PYTHON
            archive.addfile(link)
    return packed.getvalue()


class Bessemer:
    def __init__(
        self,
        cluster: clusters.ConfiguredCluster,
        engine: containers.Engine | None,
        project: str = "jobs",
    ):
        self.cluster, self.engine = cluster, engine
        self.project = create_project(cluster, project)
        self.worker_pids: list[int] = []
        self.worker_processes = 0

    def cli(self, *words: object) -> None:
        self.cluster.cli(*words, project=self.project.id)

    def api(self) -> contextlib.closing[Api]:
        return connect(self.cluster, self.project)

    def upload_job(self, code: str, *options: str) -> None:
        self.cli("code", "upload", code, job_package(self.cluster.directory.parent), *options)

    def roots(self) -> dict[int, str]:
        parents = self.engine.parents() if self.engine else []
        nodes: list[Any] = self.cluster.nodes
        servers = dict.fromkeys((node.process.pid for node in nodes), "servers")
        return servers | {int(pid): "shims" for pid in [*parents, *self.worker_pids]}

    def entries(self) -> float:
        return float(self.cluster.nodes[0].metric("bessemer_applied_index"))

    def connect(self, caller: int, code: str = "job") -> list[Call]:
        api, path = Api(self.cluster.urls[caller % 3], self.project), f"/codes/{code}/invoke"
        return [lambda given: api.call("POST", f"{path}?wait_ms=55000", given)]

    def connect_all(self, _caller: int) -> list[Call]:
        return [call for node in range(3) for call in self.connect(node)]

    def drain_batches(self, count: int) -> Round:
        self.cli("code", "pause", "batch")
        with self.api() as api:
            for first in range(0, count, POST_MAX):
                numbers = range(first, min(first + POST_MAX, count))
                messages = [{"body": json.dumps(event(number))} for number in numbers]
                api.call("POST", "/queues/backlog/messages", {"messages": messages})

            def is_empty() -> bool:
                return not api.call("GET", "/queues/backlog")["size"]

            with metered(self) as result:
                api.call("POST", "/codes/batch/resume")
                clusters.wait_until(f"{count} messages are acked", 600, is_empty, 0.02)
        result.jobs = count
        return result

    @functools.cached_property
    def worker_env(self) -> dict[str, str]:
        created = self.cluster.cli("token", "create", "--worker", "--json", project=self.project.id)
        return {
            "BESSEMER_URL": ",".join(self.cluster.urls),
            "BESSEMER_PROJECT": self.project.id,
            "BESSEMER_TOKEN": json.loads(created.stdout)["token"],
            "PYTHONPATH": str(clusters.ROOT / "sdk/python/src"),
        }

    @contextlib.contextmanager
    def worker(
        self,
        *flags: object,
        processes: int | None = SLOTS,
        log_name: str = "",
        env: dict[str, str] | None = None,
    ) -> Iterator[None]:
        """Runs `bessemer worker` in the directory of the benchmarks.

        With `processes=None`, the worker chooses their number. `env` overrides `worker_env`.
        """
        log = self.cluster.directory / f"{log_name or self.project.id}.log"
        log.unlink(missing_ok=True)
        env = self.worker_env | (env or {})
        size = ["--processes", processes] if processes else []
        command = [os.path.abspath(self.cluster.binary), "worker", *size, *flags]
        with contextlib.chdir(pathlib.Path(__file__).parent):
            worker = clusters.spawn(*command, "--python", sys.executable, log=log, env=env)
        self.worker_pids = [worker.pid]

        def ready() -> list[str]:
            if worker.poll() is not None:
                raise clusters.Failed(f"the worker exited: {log.read_text()}")
            return re.findall(r" is ready: .*, (\d+) process", log.read_text())

        try:
            sizes = clusters.wait_until("the worker is ready", TIMEOUT_S, ready)
            self.worker_processes = int(sizes[0])
            yield
        finally:
            worker.terminate()
            worker.wait(90)


@contextlib.contextmanager
def started(
    options: argparse.Namespace, name: str, engine: containers.Engine | None = None
) -> Iterator[Bessemer]:
    cluster = clusters.ConfiguredCluster(options.binary, options.dir / name)
    for node, slots in zip(cluster.nodes, NODE_SLOTS, strict=True):
        # As `bessemer dev` does for nodes that share a machine.
        node.config["threads"] = max(1, (os.cpu_count() or 1) // len(NODE_SLOTS))
        node.config["runner_slots"] = slots
        if engine:
            node.config["container_engine"] = str(engine.socket)
            node.config["container_images"] = f"python={IMAGE}"
        else:
            node.config["runner_stacks"] = f"python={PYTHON}"
        node.config |= tomllib.loads("\n".join(options.set))
    try:
        yield Bessemer(cluster.start(), engine)
    finally:
        for node in cluster.nodes:
            if node.process:
                node.process.terminate()
        for node in cluster.nodes:
            if node.process:
                node.process.wait(90)


@contextlib.contextmanager
def running(
    options: argparse.Namespace, name: str, engine: containers.Engine | None = None
) -> Iterator[Bessemer]:
    """A cluster with the code package `job`."""
    with started(options, name, engine) as system:
        system.upload_job("job", *HANDLER)
        yield system

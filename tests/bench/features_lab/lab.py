"""The clusters, workers, database and clients. Each starts when a case first needs it."""

import argparse
import contextlib
import dataclasses
import functools
import os
import pathlib
import shutil
import sys
import unittest
from typing import cast

import jobs_postgres
import testkit as clusters
from features_lab import client_process
from features_lab.meter import Roots
from jobs_cluster import Bessemer
from loads import Api, Project, connect, create_project
from testkit import engine as containers

HERE = pathlib.Path(__file__).parent
PROCESSES, THREADS = 2, 16
PYTHON_CLIENTS = {
    "python": "python_sdk",
    "cli": "cli",
    "http": "http_api",
    "docker": "http_api",
    "grpc": "grpc_api",
    "sqs": "sqs",
    "beanstalkd": "beanstalkd",
    "console": "console_pages",
    "outbox": "outbox_sweeper",
    "dbos": "dbos_peer",
}
WITH_DATABASE = ("outbox", "dbos")


@dataclasses.dataclass
class Site:
    """Where an interface's requests go."""

    cluster: clusters.Cluster
    project: Project
    worker_pids: list[int] = dataclasses.field(default_factory=list)


class Lab:
    """A method raises SkipTest if this machine lacks something that an interface needs."""

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options, self.stack = options, stack
        self.systems: dict[str, Bessemer] = {}
        self.projects: dict[str, Project] = {}
        self.clients: dict[str, client_process.ClientProcess] = {}
        self.has_blocked = False

    def start_cluster(self, name: str, **variables: str) -> clusters.Cluster:
        cluster = clusters.Cluster(self.options.binary, self.options.dir / name)
        cluster.extra_environment = variables
        self.stack.enter_context(cluster)
        return cluster

    @functools.cached_property
    def cluster(self) -> clusters.Cluster:
        return self.start_cluster("nodes")

    @functools.cached_property
    def engine(self) -> containers.Engine:
        if lacking := containers.missing():
            raise unittest.SkipTest(lacking)
        engine = containers.Engine(self.options.dir)
        try:
            self.stack.enter_context(engine)
        except containers.NoEngine:
            raise unittest.SkipTest("no container engine can be started") from None
        # The tests' image of this name has volumes and a health check.
        words = ["import", "--change", "ENV PATH=/bin", "-", containers.IMAGE]
        engine.docker(*words, input=containers.image())
        return engine

    @functools.cached_property
    def container_cluster(self) -> clusters.Cluster:
        return self.start_cluster(
            "containers",
            BESSEMER_CONTAINER_ENGINE=str(self.engine.socket),
            BESSEMER_CONTAINER_IMAGES=f"={containers.IMAGE}",
        )

    @functools.cached_property
    def database(self) -> jobs_postgres.Postgres:
        server = self.stack.enter_context(jobs_postgres.Postgres())
        if server.directory.stat().st_dev != self.options.dir.stat().st_dev:
            raise clusters.Failed(f"Set TMPDIR to the file system of {self.options.dir}.")
        return server

    def project(self, name: str) -> tuple[Project, bool]:
        """The project of that name, and whether this call has created it."""
        if is_new := name not in self.projects:
            self.projects[name] = create_project(self.cluster, name)
        return self.projects[name], is_new

    def program(self, interface: str) -> list[str]:
        """The interface's client. With the argument `serve`, those of Node and Rust run jobs."""
        if interface == "node":
            if not shutil.which("node"):
                raise unittest.SkipTest("node is not installed")
            return ["node", str(HERE / "clients/node_sdk.cjs")]
        if interface == "rust":
            if not os.access(path := self.options.rust_client, os.X_OK):
                raise unittest.SkipTest(f"{path} is missing; see --rust-client")
            return [str(path.absolute())]
        if interface == "console" and not any(
            map(shutil.which, ("chromium-headless-shell", "chromium"))
        ):
            raise unittest.SkipTest("chromium is not installed")
        python = self.options.peers_python if interface == "dbos" else sys.executable
        return [python, "-m", f"features_lab.clients.{PYTHON_CLIENTS[interface]}"]

    def system(self, language: str) -> Bessemer:
        """A project with a worker that runs the functions in that language."""
        if language not in self.systems:
            source = ["features_lab.app"]
            if language != "python":
                source = ["--", *self.program(language), "serve"]
            # Its projects and workers need nothing that `bessemer dev` lacks.
            system = Bessemer(cast(clusters.ConfiguredCluster, self.cluster), None, language)
            flags = ["--app", "features", "--threads", THREADS, *source]
            self.stack.enter_context(system.worker(*flags, processes=PROCESSES))
            self.systems[language] = system
        return self.systems[language]

    def site(self, interface: str) -> Site:
        if interface in ("docker", "sqs", "beanstalkd", "console"):
            cluster = self.container_cluster if interface == "docker" else self.cluster
            return Site(cluster, Project(cluster.info["project_id"], cluster.info["token"]))
        system = self.system(interface if interface in ("node", "rust") else "python")
        return Site(self.cluster, system.project, system.worker_pids)

    def api(self, interface: str) -> contextlib.closing[Api]:
        site = self.site(interface)
        return connect(site.cluster, site.project)

    def register_blocked(self) -> None:
        """Registers the functions of `blocked_app.py`, with a worker that then stops."""
        if not self.has_blocked:
            system = self.system("python")
            running = system.worker_pids
            flags = ["features_lab.blocked_app", "--app", "blocked"]
            with system.worker(*flags, processes=1, log_name="blocked"):
                system.worker_pids, self.has_blocked = running, True

    def upload_program(self, interface: str, name: str) -> None:
        site = self.site(interface)
        options = ["--command", 'cat > "$RESULT_FILE"', *(["--reuse"] if name == "reused" else [])]
        with self.api(interface) as api:
            if name not in api.send("GET", f"/codes?prefix={name}").decode():
                site.cluster.cli("code", "upload", name, *options, project=site.project.id)

    def client(self, interface: str) -> client_process.ClientProcess:
        if interface not in self.clients:
            command, log = self.program(interface), self.options.dir / f"{interface}.log"
            started = client_process.started(command, self.client_environment(interface), log)
            self.clients[interface] = self.stack.enter_context(started)
        return self.clients[interface]

    def client_environment(self, interface: str) -> dict[str, str]:
        path = os.pathsep.join([str(HERE.parent), os.environ.get("PYTHONPATH", "")])
        env = {"PATH": os.environ["PATH"], "PYTHONPATH": path, "HOME": str(self.options.dir)}
        if interface in WITH_DATABASE:
            env["DATABASE_URL"] = self.database.url()
        if interface == "dbos":
            return env
        site = self.site(interface)
        return env | {
            "BESSEMER_URL": site.cluster.urls[0],
            "BESSEMER_PROJECT": site.project.id,
            "BESSEMER_TOKEN": site.project.token,
            "CLUSTER_FILE": str(site.cluster.directory / "cluster.json"),
            "CLI_PROGRAM": os.path.abspath(self.options.binary),
        }

    def roots(self, interface: str) -> Roots:
        """Processes on the nodes count as servers, and containers as workers."""
        servers, workers = list[int](), list[int]()
        if interface in WITH_DATABASE:
            assert self.database.process
            servers.append(self.database.process.pid)
        if interface != "dbos":
            site = self.site(interface)
            servers += [node["pid"] for node in site.cluster.info["nodes"]]
            workers += site.worker_pids
        if interface == "docker":
            assert self.engine.process
            workers += [self.engine.process.pid, *map(int, self.engine.parents())]
        client = self.client(interface).process.pid
        return {"servers": servers, "workers": workers, "client": [client]}

"""Base classes of tests that need a server: a cluster for each test, or a project for each test."""

import contextlib
import http.client
import json
import os
import pathlib
import secrets
import shutil
import string
import subprocess
import tempfile
import unittest
from collections.abc import Iterator

from testkit.cli import bessemer, binary, execute, own_environment, spawn
from testkit.cluster import ConfiguredCluster, dev_cluster
from testkit.http import Unknown, Unsent
from testkit.node import (
    ADMIN_TOKEN,
    FAIR_CPU,
    FAIR_CPU_ENV,
    NO_DRAIN_ENV,
    STABLE_LEADER,
    DevNode,
    Node,
)
from testkit.wait import under_load, until_applied, wait_until


@contextlib.contextmanager
def temporary_directory(parent: str | None = None, named: bool = False) -> Iterator[pathlib.Path]:
    """Tolerates files that a task still writes while it is removed.

    A worker of a module such as `tasks` names its application after a directory that has no digit.
    That is the case exactly if the directory is `named`.
    """
    if named:
        name = "bessemer-test-" + "".join(secrets.choice(string.ascii_lowercase) for _ in range(9))
        directory = pathlib.Path(parent or tempfile.gettempdir(), name)
        directory.mkdir(0o700)
    else:
        directory = pathlib.Path(tempfile.mkdtemp("0", "bessemer-test-", parent))
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


class ClusterTest(unittest.TestCase):
    """A test with nodes of its own. They are killed and removed when it ends."""

    def create_nodes(self, count=3, **config):
        """Configures the members of a new cluster without starting them."""
        self.directory = self.enterContext(temporary_directory())
        config = STABLE_LEADER | config if count > 1 else config
        config = FAIR_CPU | config
        self.launcher = ConfiguredCluster(binary(), self.directory, count, **config)
        self.addCleanup(self.launcher.stop)
        self.nodes = self.launcher.nodes
        return self.nodes

    def start_cluster(self, count=3, **config):
        self.create_nodes(count, **config)
        return self.launcher.start().nodes

    def wait_ready(self, nodes=None):
        """Waits until each node is ready and serves a linearizable read."""
        wait_until("nodes are ready", 60, lambda: all(map(Node.serves, nodes or self.nodes)))

    def leader(self):
        def find():
            for node in self.nodes:
                with contextlib.suppress(Unsent, Unknown):
                    if node.call("GET", "/v1/cluster").body.get("leader") == node.id:
                        return node
            return None

        return wait_until("a leader", 30, find)

    def create_project(self, project="p", **quota):
        """Creates a project and returns an owner token for it."""

        def post(path, body):
            return self.ok(until_applied(lambda: self.nodes[0].call("POST", path, body)))

        post("/v1/projects", {"id": project, "name": project, "quota": quota})
        return post(f"/v1/projects/{project}/tokens", {"role": "owner"})["token"]

    def cli(self, *arguments, nodes=None, token=ADMIN_TOKEN, status=None, env=None, **options):
        """Runs the command line client against `nodes`, or all of them."""
        urls = ",".join(node.url for node in nodes or self.nodes)
        target = {"BESSEMER_URL": urls, "BESSEMER_TOKEN": token, **(env or {})}
        return bessemer(*arguments, env=target, status=status, **options)

    def spawn_runner(self, env=None, **flags: object) -> subprocess.Popen[bytes]:
        """Runs `bessemer runner` until the test ends. It logs to `runner.log` in `directory`."""
        words = (f"--{flag.replace('_', '-')}={value}" for flag, value in flags.items())
        env = {**FAIR_CPU_ENV, **NO_DRAIN_ENV, **(env or {})}
        runner = spawn(binary(), "runner", *words, log=self.directory / "runner.log", env=env)
        self.addCleanup(lambda: runner.wait(under_load(60)))
        self.addCleanup(runner.terminate)
        return runner

    def ok(self, response):
        self.assertLess(response.status, 300, response)
        return response.body


class ProjectTest(ClusterTest):
    """One cluster for all tests of a class. Each test has a project and a directory `work`.

    The default is one node with the settings in `config`. Override `launch` for anything else.
    """

    config = {}
    dev = None

    @classmethod
    def setUpClass(cls):
        owner = ClusterTest()
        cls.addClassCleanup(owner.doCleanups)
        cls.directory = owner.directory = owner.enterContext(temporary_directory())
        cls.nodes = cls.launch(owner)
        cls.node, cls.directory = cls.nodes[0], owner.directory

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        """Starts the nodes. The cleanups of `owner` run after the last test of the class."""
        return owner.start_cluster(1, **cls.config)

    @classmethod
    def launch_dev(cls, environment: dict[str, str], *arguments: str) -> list[Node]:
        """For `launch`: one node of `bessemer dev`, whose project all tests share."""
        cls.dev = dev_cluster(cls.directory / "cluster", nodes=1)
        cls.dev.extra_environment, cls.dev.extra_arguments = environment, arguments
        return [DevNode(cls.enterClassContext(cls.dev), 1)]

    def setUp(self):
        if self.dev:
            self.use_project(self.dev.info["project_id"], self.dev.info["token"])
        else:
            self.use_project(self._testMethodName[-60:])

    def use_project(self, project: str, token: str | None = None) -> None:
        """Directs requests and commands to a project, which is created unless `token` is given."""
        self.project, self.token = project, token or self.create_project(project)
        self.v1, self.v2, self.v3 = (f"/{api}/projects/{project}" for api in ("v1", 2, 3))
        self.work = self.enterContext(temporary_directory(named=True))
        self.environment = {
            **own_environment(),
            "PATH": f"{os.path.dirname(binary())}{os.pathsep}{os.environ['PATH']}",
            "BESSEMER_URL": self.node.url,
            "BESSEMER_PROJECT": project,
            "BESSEMER_TOKEN": self.token,
        }

    def call(self, method, path, body=None):
        return self.node.call(method, path, body, self.token)

    def send(self, path, body, headers=()):
        """Posts bytes with exactly these headers; returns the status and the JSON body."""
        connection = http.client.HTTPConnection(self.node.http, timeout=30)
        self.addCleanup(connection.close)
        connection.putrequest("POST", path, skip_accept_encoding=True)
        for name, value in [*headers, ("Content-Length", len(body))]:
            connection.putheader(name, value)
        connection.endheaders(body)
        response = connection.getresponse()
        return response.status, json.loads(response.read())

    def execute(self, *command, token=None, env=None, **options):
        """`cli.execute` in `work`, with this project in the environment."""
        env = {**self.environment, "BESSEMER_TOKEN": token or self.token, **(env or {})}
        return execute(*command, env=env, **{"cwd": self.work, **options})

    def bessemer(self, *arguments, **options):
        return self.execute(binary(), *arguments, **options)

    def run_cli(self, *arguments, **options):
        """As `bessemer`, with any exit status."""
        return self.bessemer(*arguments, status=None, **options)

    def output(self, *arguments, **options):
        return self.bessemer(*arguments, **options).stdout

    def output_of(self, code, payload=""):
        """Runs a task to its successful end and returns its log."""
        return self.output("task", "submit", code, payload, "--follow")

    def iron_task(self, task):
        """The task as `/2` shows it."""
        return self.ok(self.call("GET", f"{self.v2}/tasks/{task}"))

    def put_code(self, name, command, **settings):
        return self.ok(
            self.call("PUT", f"{self.v1}/codes/{name}", {"command": command, **settings})
        )

    def ended(self, task):
        def look():
            found = self.ok(self.call("GET", f"{self.v1}/tasks/{task}?wait_ms=5000"))
            return found if "ended_at_ms" in found else None

        return wait_until(f"the end of task {task}", 60, look)

    def log_of(self, task):
        self.assertEqual((found := self.ended(task))["state"], "complete", found)
        return self.output("task", "logs", task)

    def set_quota(self, *options):
        self.cli("project", "quota", self.project, *options, status=0)

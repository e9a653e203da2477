"""Real nodes for the tests in this folder, started one by one as an operator would.

`BESSEMER_BINARY` names the program. All traffic stays on loopback, and every process is stopped
by the test that started it.
"""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
import urllib.error
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent))

from cluster import (  # noqa: E402
    Cluster,
    Failed,
    Unknown,
    Unsent,
    die_with_parent,
    free_ports,
    own_environment,
    request,
    wait_until,
)

ADMIN_TOKEN = "operations-test-admin-token"


def binary():
    return os.environ["BESSEMER_BINARY"]


def dev_cluster(directory, **options):
    """`bessemer dev`, not yet started."""
    return Cluster(binary(), directory, **options)


def toml_value(value):
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key} = {toml_value(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml_value, value)) + "]"
    return json.dumps(value)


class Node:
    """One `bessemer node` process. Change `config`, `program` or `environment` before `start`."""

    def __init__(self, directory, node_id, port):
        self.id = node_id
        self.directory = directory / f"node-{node_id}"
        self.directory.mkdir()
        self.http, self.ops, self.peer = (f"127.0.0.1:{port + offset}" for offset in range(3))
        self.url = f"http://{self.http}"
        self.program = [binary()]
        # A variable, because an older program refuses an unknown key in its file.
        self.environment = {"BESSEMER_DRAIN_DELAY_MS": "0"}
        self.process = None
        self.config = {
            "node_id": node_id,
            "threads": 1,
            "data_dir": str(self.directory / "data"),
            "http_listen": self.http,
            "ops_listen": self.ops,
            "peer_listen": self.peer,
            "admin_token": ADMIN_TOKEN,
        }

    def write_config(self):
        path = self.directory / "node.toml"
        lines = (f"{key} = {toml_value(value)}\n" for key, value in self.config.items())
        path.write_text("".join(lines))
        return path

    def start(self):
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen(
                [*self.program, "node", "--config", str(self.write_config())],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**own_environment(), **self.environment},
                preexec_fn=die_with_parent,
            )

    def stop(self, how=signal.SIGTERM):
        """Signals the process and returns its exit status."""
        if self.process is None:
            return None
        self.process.send_signal(how)
        return self.process.wait(60)

    def kill(self):
        return self.stop(signal.SIGKILL)

    def log(self):
        return (self.directory / "log").read_text(errors="replace")

    def ops_get(self, path):
        """Status and text from the ops port; status 0 while it does not respond."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.ops}{path}", timeout=5) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read().decode()
        except OSError:
            return 0, ""

    def is_ready(self):
        return self.ops_get("/readyz")[0] == 200

    def metric(self, name):
        """Sum of the samples whose name and labels start with `name`; None without one."""
        lines = self.ops_get("/metrics")[1].splitlines()
        values = [float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(name)]
        return sum(values) if values else None

    def call(self, method, path, body=None, token=ADMIN_TOKEN, key=None, timeout_s=15.0):
        return request(self.url, method, path, token, body, key, timeout_s)


class ClusterTest(unittest.TestCase):
    """A test with nodes of its own. They are killed and removed when it ends."""

    def create_nodes(self, count=3, **config):
        """Configures the members of a new cluster without starting them."""
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="bessemer-test-"))
        self.addCleanup(shutil.rmtree, self.directory, ignore_errors=True)
        base = free_ports(3 * count)
        self.nodes = [Node(self.directory, index + 1, base + 3 * index) for index in range(count)]
        members = [{"id": node.id, "peer": node.peer, "http": node.http} for node in self.nodes]
        for node in self.nodes:
            node.config.update(members=members, **config)
            self.addCleanup(node.kill)
        return self.nodes

    def start_cluster(self, count=3, **config):
        for node in self.create_nodes(count, **config):
            node.start()
        self.wait_ready()
        return self.nodes

    def wait_ready(self, nodes=None):
        """Waits until each node is ready and serves a linearizable read."""

        def serves(node):
            if node.process.poll() is not None:
                raise Failed(f"node {node.id} exited: {node.log()[-2000:]}")
            with contextlib.suppress(Unsent, Unknown):
                return node.is_ready() and node.call("GET", "/v1/projects").status == 200
            return False

        wait_until("nodes are ready", 60, lambda: all(map(serves, nodes or self.nodes)))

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
            def applied():
                response = self.nodes[0].call("POST", path, body)
                # A busy machine can cause an election, and a 503 was not applied.
                return [response] if response.status != 503 else None

            return self.ok(wait_until(f"POST {path}", 30, applied)[0])

        post("/v1/projects", {"id": project, "name": project, "quota": quota})
        return post(f"/v1/projects/{project}/tokens", {"role": "owner"})["token"]

    def cli(self, *arguments, nodes=None, token=ADMIN_TOKEN):
        """Runs the command line client against `nodes`, or all of them."""
        urls = ",".join(node.url for node in nodes or self.nodes)
        environment = {**own_environment(), "BESSEMER_URL": urls, "BESSEMER_TOKEN": token}
        return subprocess.run(
            [binary(), *arguments], env=environment, capture_output=True, text=True, timeout=90
        )

    def ok(self, response):
        self.assertLess(response.status, 300, response)
        return response.body

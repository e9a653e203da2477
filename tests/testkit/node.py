"""One node process, started as an operator would."""

import contextlib
import json
import pathlib
import re
import signal
import struct
import urllib.error
import urllib.parse
import urllib.request

from testkit.cli import binary, execute, spawn
from testkit.http import Unknown, Unsent, request
from testkit.wait import Failed, under_load

ADMIN_TOKEN = "operations-test-admin-token"
# For tests that are not about election timing. Other tests compete with their nodes for the CPU and
# the disk, and the default timeout of 300 ms would take that for a failed leader.
STABLE_LEADER = {"election_ms_min": 1000, "election_ms_max": 2000}
STABLE_LEADER_ENV = {f"BESSEMER_{key.upper()}": str(value) for key, value in STABLE_LEADER.items()}
# With the default, all tasks together get a tenth of the CPU of each other test's process.
FAIR_CPU = {"task_cpu_weight": 100}
FAIR_CPU_ENV = {f"BESSEMER_{key.upper()}": str(value) for key, value in FAIR_CPU.items()}
# Otherwise the end of a test would wait for the tasks that it has left running.
NO_DRAIN_ENV = {"BESSEMER_DRAIN_ON_STOP_MS": "0"}
WRONG_CLOCK = pathlib.Path(__file__).with_name("wrong_clock.c")


def toml_value(value):
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key} = {toml_value(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml_value, value)) + "]"
    return json.dumps(value)


class Node:
    """One `bessemer node` process. Change `config`, `program` or `environment` before `start`."""

    def __init__(self, directory, node_id, port, program=None):
        self.id = node_id
        self.directory = directory / f"node-{node_id}"
        self.directory.mkdir(exist_ok=True)
        self.http, self.ops, self.peer = (f"127.0.0.1:{port + offset}" for offset in range(3))
        self.url = f"http://{self.http}"
        self.program = [program or binary()]
        self.admin_token = ADMIN_TOKEN
        # Variables, because an older program refuses an unknown key in its file.
        self.environment = {"BESSEMER_DRAIN_DELAY_MS": "0", **NO_DRAIN_ENV}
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
        command = [*self.program, "node", "--config", self.write_config()]
        self.process = spawn(*command, log=self.directory / "log", env=self.environment)

    def stop(self, how=signal.SIGTERM):
        """Signals the process and returns its exit status."""
        if self.process is None:
            return None
        self.process.send_signal(how)
        return self.process.wait(under_load(60))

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

    def awaits_upgrade(self) -> bool:
        """Whether only its old cluster version keeps it from being ready."""
        failed = re.findall(r"^\[-\] (.*)", self.ops_get("/readyz")[1], re.MULTILINE)
        return len(failed) == 1 and bool(re.match("cluster_version: [1-9]", failed[0]))

    def metric(self, name):
        """Sum of the samples whose name and labels start with `name`; None without one."""
        lines = self.ops_get("/metrics")[1].splitlines()
        values = [float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(name)]
        return sum(values) if values else None

    def call(self, method, path, body=None, token=None, key=None, timeout_s=15.0):
        token = self.admin_token if token is None else token
        return request(self.url, method, path, token, body, key, timeout_s)

    def serves(self) -> bool:
        """Whether it is ready and serves a linearizable read. Raises `Failed` if it has exited."""
        if self.process.poll() is not None:
            raise Failed(f"node {self.id} exited: {self.log()[-2000:]}")
        with contextlib.suppress(Unsent, Unknown):
            return self.is_ready() and self.call("GET", "/v1/projects").status == 200
        return False

    def shift_clock(self, offset_ns: int) -> None:
        """Sets the offset of its wall clock. Call it while the node is stopped."""
        library, offset = self.directory / "wrong_clock.so", self.directory / "clock-offset"
        if not library.exists():
            execute("cc", "-O2", "-shared", "-fPIC", "-o", library, WRONG_CLOCK)
        offset.write_bytes(struct.pack("q", offset_ns))
        self.environment |= {"LD_PRELOAD": str(library), "WRONG_CLOCK": str(offset)}


class DevNode(Node):
    """A node that `bessemer dev` has configured."""

    def __init__(self, cluster, node_id: int) -> None:
        super().__init__(cluster.directory, node_id, 0, cluster.binary)
        entry = cluster.node(node_id)
        self.url, self.admin_token = entry["http"], cluster.info["admin_token"]
        self.http, self.ops = (urllib.parse.urlsplit(entry[k]).netloc for k in ("http", "metrics"))
        self.environment |= cluster.timing | cluster.extra_environment

    def write_config(self) -> pathlib.Path:
        return self.directory / "node.toml"

"""Clusters whose nodes have their own loopback addresses, and clients that outlive those nodes."""

import contextlib
import json
import pathlib
import shutil
import subprocess
from collections.abc import Sequence

from task_support import RUNNER_TOKEN
from testkit import ROOT, Node, binary, free_ports, spawn, until_applied, wait_until
from testkit.node import FAIR_CPU_ENV, STABLE_LEADER_ENV
from tls_support import GeneratedNode, GeneratingTest
from worker_command_support import Worker

NAME = "mq.test"
PYTHON = """
import os, time
import bessemer

@bessemer.task(allow=["post:out"])
def {name}(gate):
    print("waiting")
    while not os.path.exists(gate):
        time.sleep(0.05)
    bessemer.Queue("out").post("{name}")
"""
NODE = """
const { Queue, task } = require("bessemer");

exports.in_node = task("in_node", { allow: ["post:out"] }, async (gate) => {
  console.log("waiting");
  while (!require("fs").existsSync(gate)) await require("timers/promises").setTimeout(50);
  await new Queue("out").post("in_node");
});
"""


class AddressTest(GeneratingTest):
    """Node N listens on 127.0.0.N, with TLS."""

    def set_up_cluster(self, count: int) -> None:
        self.port, self.stopping = free_ports(3), self.enterContext(contextlib.ExitStack())
        ports = [f"--{use}-port={self.port + n}" for n, use in enumerate(["http", "peer", "ops"])]
        hosts = [f"127.0.0.{number + 1}" for number in range(count)]
        self.report = self.generate("init", *hosts, *ports, "--name", NAME, "--no-tasks")
        (self.work / "runner.token").write_text(RUNNER_TOKEN)
        self.nodes = [self.start_node(written) for written in self.report["nodes"]]
        self.wait_ready()
        self.first_urls = ",".join(node.url for node in self.nodes)
        self.create_project()
        self.variables = FAIR_CPU_ENV | {
            "BESSEMER_CA_FILE": self.report["ca_file"],
            "BESSEMER_PROJECT": "p",
            "BESSEMER_TOKEN": self.nodes[0].admin_token,
            "PYTHONPATH": str(ROOT / "sdk/python/src"),
            "TMPDIR": str(self.work),
        }
        self.worker_token = json.loads(self.admin("token", "create", "--worker", "--json").stdout)

    def start_node(self, written: dict[str, object]) -> Node:
        node = GeneratedNode(self.work, self.report, written, self.port + 2)
        node.environment |= STABLE_LEADER_ENV if len(self.report["nodes"]) > 1 else {}
        node.environment["BESSEMER_RUNNER_TOKENS_FILE"] = str(self.work / "runner.token")
        node.start()
        self.stopping.callback(node.kill)
        return node

    def admin(self, *words: object) -> subprocess.CompletedProcess[str]:
        urls = {"BESSEMER_URL": ",".join(node.url for node in self.nodes)}
        return self.run_program(binary(), *words, env=self.variables | urls)

    def replace(self, old: Node) -> str:
        """Returns the standard error of `cluster replace`. The old node keeps running."""
        host = f"127.0.0.{self.nodes[-1].id + 1}"
        (written,) = self.generate("add-node", host, "--replaces", old.id)["nodes"]
        new = self.start_node(written)
        wait_until("the new node runs", 60, lambda: new.ops_get("/livez")[0] == 200)
        addresses = f"--http={host}:{self.port}", f"--peer={host}:{self.port + 1}"
        done = self.admin("cluster", "replace", old.id, f"--by={new.id}", *addresses)
        self.nodes = [node for node in self.nodes if node is not old] + [new]
        self.wait_ready()
        return done.stderr

    def start(self, url: str, *words: object, before: Sequence[object] = (), **env: str) -> Worker:
        """Runs `bessemer WORDS` until the test ends."""
        log = self.work / f"{len(list(self.work.glob('*.log')))}.log"
        env = self.variables | {"BESSEMER_URL": url} | env
        process = Worker(spawn(*before, binary(), *words, log=log, env=env), log)
        self.addCleanup(process.remove)
        return process

    def write_application(self, name: str) -> pathlib.Path:
        source = self.work / name
        source.mkdir(exist_ok=True)
        if name == "in_node":
            shutil.copytree(ROOT / "sdk/node", source / "node_modules/bessemer", dirs_exist_ok=True)
            (source / "app.js").write_text(NODE)
        else:
            (source / "app.py").write_text(PYTHON.format(name=name))
        return source

    def start_worker(self, url: str, name: str, before: Sequence[object] = ()) -> Worker:
        before = [*before, "env", "-C", self.write_application(name)]
        words = "worker", "--processes=1", "app.js" if name == "in_node" else "app"
        return self.start(url, *words, before=before, BESSEMER_TOKEN=self.worker_token["token"])

    def start_runner(self, urls: str) -> Worker:
        """It can run the function `on_runner`."""
        source = self.write_application("on_runner")
        sdk = ROOT / "sdk/python/src/bessemer"
        shutil.copytree(sdk, source / "bessemer", dirs_exist_ok=True)
        options = "--runtime=python", "--handler=app.on_runner", "--allow=post:out"
        self.admin("code", "upload", "on_runner", source, *options)
        flags = (
            f"--nodes={urls}",
            f"--dir={self.work}/runner",
            f"--token-file={self.work}/runner.token",
        )
        runner = self.start(urls, "runner", *flags, "--name=far", "--drain-on-stop-ms=0")
        self.addCleanup(runner.stop)
        return runner

    def get(self, path: str) -> object:
        return until_applied(lambda: self.nodes[-1].call("GET", f"/v1/projects/p/{path}")).body

    def submit(self, function: str, gate: pathlib.Path) -> str:
        """Returns when the task is running. It posts to the queue `out` once `gate` exists."""
        payload = json.dumps({"args": [str(gate)]})
        task = self.admin("task", "submit", function, payload).stdout.strip()
        wait_until("it runs", 60, lambda: "waiting" in str(self.get(f"tasks/{task}/log")))
        return task

    def assert_completes(self, task: str) -> None:
        def ended() -> object:
            found = self.get(f"tasks/{task}?wait_ms=2000")
            return found if "ended_at_ms" in found else None

        found = wait_until(f"the end of task {task}", 60, ended)
        self.assertEqual((found["state"], len(found["attempts"])), ("complete", 1), found)

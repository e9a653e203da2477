"""Tasks of a dedicated runner keep reaching the API when the node in their BESSEMER_URL fails."""

import _ssl
import binascii
import io
import json
import re
import shutil
import signal
import sys
import tarfile

import pytest

from task_support import RUNNER_TOKEN
from test_container_handlers import IMAGE, python_image
from test_released_sdks import NODE_SDK, PYTHON_SDK, unpack
from testkit import ClusterTest, Node, ProjectTest, execute, until_applied, wait_until
from testkit import engine as containers
from testkit.http import Answer

PYTHON = """
import os, time
import bessemer

@bessemer.task
def run(waits):
    while waits and not open("gate", "a").tell():
        print("waiting")
        time.sleep(0.1)
    bessemer.Queue("out").post(1)
    return [os.environ["BESSEMER_URL"], os.environ.get("BESSEMER_NODE_URLS")]
"""
NODE = """
const { Queue, task } = require("bessemer");

exports.run = task("run", async (waits) => {
  while (waits && !require("fs").readFileSync("gate", { flag: "a+" }).length) {
    console.log("waiting");
    await require("timers/promises").setTimeout(100);
  }
  await new Queue("out").post(1);
  return [process.env.BESSEMER_URL, process.env.BESSEMER_NODE_URLS ?? null];
});
"""


def sdk_image(**programs: str) -> bytes:
    """Adds the shared libraries of the modules that the SDK imports."""
    files = [getattr(module, "__file__", sys.executable) for module in (_ssl, binascii)]
    packed = io.BytesIO(python_image(**programs))
    with tarfile.open(fileobj=packed, mode="a", dereference=True) as archive:
        for library in set(re.findall(r"=> (/\S+)", execute("ldd", *files).stdout)):
            if library[1:] not in archive.getnames():
                archive.add(library)
    return packed.getvalue()


class Failover:
    """Mixed into a test with three nodes. The test uses the leader, and the runner a follower."""

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        cls.token_file = owner.directory / "runner.token"
        cls.token_file.write_text(RUNNER_TOKEN)
        nodes = owner.start_cluster(runner_slots=0, runner_tokens_file=str(cls.token_file))
        # Finding a hung node and electing a leader can outlast the default on a busy machine.
        owner.cli("cluster", "settings", "--lease-ms", "60000", status=0)
        leader = owner.leader()
        return sorted(nodes, key=lambda node: node is not leader)

    def call(self, method: str, path: str, body: object = None) -> Answer:
        """Repeats what was not applied: with one node down, a stall of another costs the quorum."""
        return until_applied(lambda: self.node.call(method, path, body, self.token))

    def upload(self, language: str, release: str, *options: str) -> str:
        code = f"{language}-{release}"
        source = self.work / code
        modules = source if language == "python" else source / "node_modules"
        if release == "new":
            shutil.copytree(PYTHON_SDK if language == "python" else NODE_SDK, modules / "bessemer")
        else:
            unpack(release, language, modules)
        name, text = ("app.py", PYTHON) if language == "python" else ("app.js", NODE)
        (source / name).write_text(text)
        options += ("--runtime", language, "--handler", "app.run", "--allow", "post:out")
        self.bessemer("code", "upload", code, source, *options)
        return code

    def submit(self, code: str, waits: bool = False) -> str:
        tasks = [{"code": code, "payload": json.dumps({"args": [waits]})}]
        return self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": tasks}))["ids"][0]

    def result(self, task: str) -> list[str]:
        found = self.ended(task)
        self.assertEqual((found["state"], len(found["attempts"])), ("complete", 1), found)
        return self.ok(self.call("GET", f"{self.v1}/tasks/{task}/result"))

    def fail_over(self, languages: list[str], *options: str, **flags: object) -> list[str]:
        """Returns the variables of a task that starts after a node has stopped."""
        data, first = self.work / "runner", self.nodes[-1]
        urls = ",".join(node.url for node in reversed(self.nodes))
        self.spawn_runner(nodes=urls, token_file=self.token_file, dir=data, slots=4, **flags)
        self.old = [self.upload(language, "0.3.0", *options) for language in languages]
        running = [self.submit(self.upload(one, "new", *options), True) for one in languages]
        for task in running:
            path = f"{self.v1}/tasks/{task}/log"
            wait_until("it runs", 60, lambda p=path: "waiting" in str(self.call("GET", p).body))
        gates = list(data.glob("*/attempts/warm.*/mnt/task/gate"))
        for code in self.old:
            self.result(self.submit(code))

        first.stop()
        later = [self.result(self.submit(code)) for code in self.old]
        for gate in gates:
            gate.write_text("open")
        for url, nodes in map(self.result, running):
            self.assertEqual((nodes.split(",")[0], len(set(nodes.split(",")))), (url, 3))
        size = self.ok(self.call("GET", f"{self.v1}/queues/out"))["size"]
        self.assertEqual(size, 3 * len(languages))
        return later[0]


@pytest.mark.slow
class Processes(Failover, ProjectTest):
    def test_a_node_stops_and_another_hangs(self) -> None:
        url, nodes = self.fail_over(["python", "node"])
        self.assertCountEqual(nodes.split(","), [node.url for node in self.nodes])
        self.nodes[-1].start()
        self.wait_ready()

        # It still accepts connections.
        (paused,) = (node for node in self.nodes if node.url == url)
        paused.process.send_signal(signal.SIGSTOP)
        self.addCleanup(paused.process.send_signal, signal.SIGCONT)
        self.node = next(node for node in self.nodes if node is not paused)
        self.environment["BESSEMER_URL"] = self.node.url
        self.wait_ready([self.node])
        self.assertNotEqual(self.result(self.submit(self.old[0]))[0], url)

        self.put_code("own", "echo $BESSEMER_URL$BESSEMER_NODE_URLS", env={"BESSEMER_URL": "mine"})
        self.assertEqual(self.output_of("own"), "mine\n")


@pytest.mark.docker
class Containers(Failover, ProjectTest):
    def test_each_node_has_a_relay(self) -> None:
        engine = self.enterContext(containers.engine_or_skip())
        variables = f"ENV PATH=/bin PYTHONHOME={sys.base_prefix}"
        engine.docker("import", "--change", variables, "-", IMAGE, input=sdk_image())
        self.fail_over(["python"], "--image", IMAGE, container_engine=engine.socket)

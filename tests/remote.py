"""Tasks on machines that are no nodes: three nodes that run none, and `bessemer runner` beside them.

Run by the shell on real processes. The node that the runner speaks to is killed, then the runner itself: each
task ends once, and only who was killed has to run it again.
"""

import argparse
import contextlib
import os
import pathlib
import re
import secrets
import signal
import subprocess
import sys
import tempfile
import urllib.parse

import testkit as clusters

# Says which attempt it is, then waits until the test creates the file that its payload names.
WORKER = """name=$(cat "$PAYLOAD_FILE"); echo "attempt $TASK_ATTEMPT of $name"
for _ in $(seq 1200); do [ -e "{folder}/$name" ] && break; sleep 0.1; done; echo the end
"""
FAIR_CPU = ["--task-cpu-weight=100"]


class Runner:
    """`bessemer runner` as a child, with further `words`, and others `before` all; in a group of its own, if it is to be told apart."""

    def __init__(self, scene, name, token_file=None, words=(), group=None, before=()):
        self.log = scene.folder / f"{name}.log"
        nodes = ",".join(urllib.parse.urlsplit(url).netloc for url in scene.cluster.urls)
        command = [*before, scene.cluster.binary, "runner", "--nodes", nodes, "--name", name, "--slots", "2"]
        command += ["--token-file", str(token_file or scene.token), "--dir", str(scene.folder / name), *words]

        def begin():
            if group is not None:
                os.setgid(group)
            clusters.die_with_parent()

        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=begin,
                env={**clusters.own_environment(), **clusters.UNISOLATED_ENV, **clusters.NO_DRAIN_ENV})

    def ports(self):
        """Of the nodes with which it has a connection."""
        sockets = set()
        for path in pathlib.Path(f"/proc/{self.process.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                sockets.update(re.findall(r"socket:\[(\d+)\]", os.readlink(path)))
        established = "01"
        rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
        return {int(row[2].split(":")[1], 16) for row in rows if row[3] == established and row[9] in sockets}


class Scene:
    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.folder = folder
        self.token = folder / "token"
        self.dead = None

    def call(self, *words):
        return self.cluster.cli(*words).stdout

    def ask(self, method, rest, body=None):
        """Of any node that lives."""
        node = next(node for node in self.cluster.info["nodes"] if node["id"] != self.dead)
        path = f"/2/projects/{self.cluster.info['project_id']}/tasks{rest}"
        return clusters.request(node["http"], method, path, self.cluster.info["token"], body).body

    def start(self, payload):
        return self.ask("POST", "", {"tasks": [{"code_name": "worker", "payload": payload}]})["tasks"][0]["id"]

    def status(self, task):
        return self.ask("GET", f"/{task}")["status"]

    def runs(self, task):
        clusters.wait_until(f"task {task} runs", 30, lambda: self.status(task) == "running")

    def check(self, task, payload, attempt):
        """It ended well, and this attempt of it alone has written its log."""
        (self.folder / payload).touch()
        clusters.wait_until(f"task {task} ends", 60, lambda: self.status(task) == "complete")
        said = self.ask("GET", f"/{task}/log")["text"]
        if said != f"attempt {attempt} of {payload}\nthe end\n":
            raise clusters.Failed(f"its log is {said!r}")

    # ---- what is checked ----------------------------------------------------------------------

    def runs_there(self, runner):
        task = self.start("one")
        self.check(task, "one", 1)

    def loses_its_node(self, runner):
        task = self.start("two")
        self.runs(task)

        def only_node():
            ports = runner.ports()
            nodes = [node for node in self.cluster.info["nodes"]
                     if urllib.parse.urlsplit(node["http"]).port in ports]
            return len(nodes) == 1 and nodes[0]

        self.dead = clusters.wait_until("the runner is connected to one node", 60, only_node)["id"]
        self.cluster.kill(self.dead)
        self.check(task, "two", 1)

    def is_killed(self, runner):
        task = self.start("three")
        self.runs(task)
        runner.process.kill()
        runner.process.wait()
        self.second = Runner(self, "second", words=FAIR_CPU)
        self.check(task, "three", 2)

    def is_stopped(self, _):
        task = self.start("four")
        self.runs(task)
        self.second.process.send_signal(signal.SIGTERM)
        # Sooner than its lease would expire.
        clusters.wait_within("its task waits for others", 5, lambda: self.status(task) == "queued")
        if self.second.process.wait(10) != 0:
            raise clusters.Failed("it did not end well")
        third = Runner(self, "third", words=FAIR_CPU)
        self.check(task, "four", 2)
        third.process.terminate()
        third.process.wait(10)

    def is_a_stranger(self, _):
        wrong = self.folder / "wrong"
        wrong.write_text("a token that nobody knows".replace(" ", "-"))
        stranger = Runner(self, "stranger", wrong)
        unauthorized = 5
        if stranger.process.wait(20) != unauthorized or "runner_tokens_file" not in stranger.log.read_text():
            raise clusters.Failed(f"it said {stranger.log.read_text()!r}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True)
    options = parser.parse_args()
    failures = 0
    with tempfile.TemporaryDirectory(prefix="bessemer-remote-") as folder:
        folder = pathlib.Path(folder)
        token = secrets.token_hex(32)
        (folder / "token").write_text(f"{token}\n")
        (folder / "tokens").write_text(f"# Of this test\n{token} default\n")
        (folder / "worker.sh").write_text(WORKER.format(folder=folder))
        cluster = clusters.Cluster(options.binary, options.dir, fresh=True, stable=True, restart=False)
        cluster.extra_environment = {
            "BESSEMER_RUNNER_SLOTS": "0", "BESSEMER_RUNNER_TOKENS_FILE": str(folder / "tokens")}
        with cluster:
            scene = Scene(cluster, folder)
            scene.call("code", "upload", "worker", str(folder / "worker.sh"), "--disconnect-grace-secs", "0")
            runner = Runner(scene, "first", words=FAIR_CPU)
            for name, check in [
                ("runs a task, whose log a node has", scene.runs_there),
                ("loses the node it speaks to", scene.loses_its_node),
                ("is killed", scene.is_killed),
                ("is stopped", scene.is_stopped),
                ("has a wrong token", scene.is_a_stranger),
            ]:
                try:
                    check(runner)
                    print(f"    ok     a runner that {name}", flush=True)
                except clusters.Failed as error:
                    failures += 1
                    print(f"    FAILED a runner that {name}: {error}", flush=True)
        for log in sorted(folder.glob("*.log")) if failures else []:
            print(f"--- {log.name}\n{log.read_text()[-3000:]}")
    print(f"remote: {failures} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()

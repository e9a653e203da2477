"""Tasks on dedicated runners that start on the last release, and probes of single runners.

Only `upgrade.py` uses this module. Its workloads report violations in `lab.wrongs`.
"""

import os
import pathlib
import shutil
import time
from collections.abc import Callable
from typing import Any

import testkit
from testkit.node import FAIR_CPU
from workloads import Workload

COMMAND = (
    """test -n "$BESSEMER_TOKEN" && echo "$(cat "$PAYLOAD_FILE") ${#WORD}" > "$RESULT_FILE" """
)
SECRET = "a secret value"
# It needs its package, which an earlier program may have cached, and a writable directory.
PROBE = 'sleep "$(cat "$PAYLOAD_FILE")" && touch written && echo "uid $(id -u)" > "$RESULT_FILE"\n'
SERVICE_PATH = "/usr/local/bin:/usr/bin:/bin"


def can_isolate() -> bool:
    return os.geteuid() == 0 and bool(shutil.which("python3", path=SERVICE_PATH))


# The PATH of a systemd service, and where possible the product's isolation of tasks.
SERVICE_ENV = {"PATH": SERVICE_PATH, "BESSEMER_INSECURE_TASKS": str(not can_isolate()).lower()}


class Runner(testkit.Node):
    """A `bessemer runner` with a configuration file. It serves the pool of its own name."""

    def __init__(self, name: str, directory: pathlib.Path, cluster: testkit.Cluster) -> None:
        self.name, self.directory, self.program = name, directory, [cluster.binary]
        self.ops, self.environment = f"127.0.0.1:{testkit.free_ports(1)}", dict(SERVICE_ENV)
        self.process = None
        self.config = {"name": name, "pools": [name], "nodes": cluster.urls, **FAIR_CPU}
        self.config |= {"ops_listen": self.ops, "data_dir": str(directory / "data")}
        self.config |= {"token_file": str(directory / "token")}

    def start(self) -> None:
        command = [*self.program, "runner", "--config", self.write_config()]
        self.process = testkit.spawn(*command, log=self.directory / "log", env=self.environment)


class SingleTasks(Workload):
    def submit(self, code: str, pool: str, payload: str) -> str:
        task = {"code": code, "pool": pool, "payload": payload}
        [created] = self.sure("POST", f"{self.project}/tasks", {"tasks": [task]}).body["ids"]
        return created

    def read(self, task: str, suffix: str = "") -> Any:
        return self.sure("GET", f"{self.project}/tasks/{task}{suffix}").body

    def expect_result(self, task: str, text: str) -> None:
        testkit.wait_recovered(
            f"task {task} with the result {text!r} ends",
            90,
            lambda: "ended_at_ms" in self.read(task, "?wait_ms=2000"),
        )
        if (result := self.read(task, "/result")) != {"text": f"{text}\n"}:
            self.lab.wrongs.append(f"result {result} instead of {text!r}: {self.read(task)}")


class Probe(SingleTasks):
    """A task that sleeps and then reports its user. It has no clients, and never runs twice."""

    name = "probe"

    def set_up(self) -> None:
        (self.dir / "probe.sh").write_text(PROBE)
        self.command("code", "upload", self.name, self.dir / "probe.sh", "--at-most-once")

    def clients(self) -> list[Callable[[], None]]:
        return []

    def send(self, pool: str, sleep_s: int = 0) -> str:
        return self.submit(self.name, pool, str(sleep_s))


class ReleasedRunner(SingleTasks):
    """Tasks with a secret, a token and a result, on a runner that is never restarted."""

    name = "released-runner"

    def set_up(self) -> None:
        self.submitted = 0
        token = self.dir / "token"
        token.touch(0o600)
        admin = self.lab.info["admin_token"]
        token.write_text(self.command("pool", "token", self.name, "--token", admin))
        self.runner = Runner(self.name, self.dir, self.lab)
        self.runner.start()
        self.at_end.callback(self.runner.stop)
        self.sure("PUT", f"{self.project}/secrets/WORD", {"value": SECRET})
        self.command("code", "upload", self.name, "--command", COMMAND, "--secret", "WORD")

    def clients(self) -> list[Callable[[], None]]:
        return [self.run_task]

    def run_task(self) -> None:
        self.submitted += 1
        payload = f"task {self.submitted}"
        self.expect_result(self.submit(self.name, self.name, payload), f"{payload} {len(SECRET)}")
        time.sleep(0.5)

    def settle(self) -> None:
        self.run_task()
        print(f"    {self.name} ran {self.submitted} tasks", flush=True)


class UpgradedRunner(ReleasedRunner):
    """The same tasks, on a runner whose program the operator replaces after that of the nodes."""

    name = "upgraded-runner"

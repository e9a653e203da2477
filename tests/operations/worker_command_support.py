"""An application, and `bessemer worker` processes that run it."""

import contextlib
import json
import pathlib
import subprocess
from collections.abc import Sequence
from typing import Any

from testkit import ROOT, ProjectTest, binary, spawn, temporary_directory, wait_until

PYTHON = """
import asyncio, atexit, os, pathlib, re, subprocess, time
import bessemer

@bessemer.hooks.on_start
def start():
    assert not os.path.exists("broken"), "the database is down"
    atexit.register(pathlib.Path("exited").touch)

@bessemer.task(retries=0)
def look():
    print("token", os.environ["BESSEMER_TOKEN"])
    return {"pid": os.getpid(), "cwd": os.getcwd(), "env": dict(os.environ), "version": 1}

@bessemer.task
def pay():
    print("key", os.environ["KEY"])
    return [os.getpid(), os.environ["KEY"], os.environ["COLOR"]]

@bessemer.task
def hold(gate):
    subprocess.Popen(["sleep", "600"], start_new_session=True)
    print("holding", gate)
    while not os.path.exists(gate):
        time.sleep(0.05)

@bessemer.task
def crash():
    os._exit(3)

@bessemer.task(timeout=1)
def spin():
    re.match("(a+)+$", "a" * 50 + "b")

@bessemer.task(timeout=1)
async def stall():
    await asyncio.sleep(600)
"""
NODE = """
import { writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { task } from "bessemer";

const { env, pid } = process;
if (!env.BESSEMER_DESCRIBING) process.on("exit", () => writeFileSync("exited", ""));
export const look = task("look", () => {
  console.log("token", env.BESSEMER_TOKEN);
  return { pid, cwd: process.cwd(), env: { ...env } };
});
export const pay = task("pay", () => {
  console.log("key", env.KEY);
  return [pid, env.KEY, env.COLOR];
});
export const crash = task("crash", () => process.exit(3));
export const spin = task("spin", { timeoutMs: 1000 }, function spinning() {
  for (;;);
});
export const stall = task("stall", { timeoutMs: 1000 }, () => setTimeout(600_000));
"""


class Worker:
    def __init__(self, process: subprocess.Popen[bytes], log: pathlib.Path) -> None:
        self.process, self.output = process, log.read_text

    def prints(self, text: str, times: int = 1) -> "Worker":
        def check() -> bool:
            status, is_there = self.process.poll(), self.output().count(text) >= times
            assert is_there or status is None, f"the worker exited with {status}"
            return is_there

        wait_until(f"the worker prints {text!r}", 120, check)
        return self

    def ready(self, times: int = 1) -> "Worker":
        return self.prints(" is ready: ", times)

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(60)

    def remove(self) -> None:
        self.process.kill()
        self.process.wait()
        print(self.output())


def refusal(worker: Worker) -> str:
    """The output of a worker that must not start."""

    def has_ended() -> bool:
        assert " is ready: " not in worker.output(), "the worker has started"
        return worker.process.poll() is not None

    wait_until("the worker is refused", 120, has_ended)
    assert worker.process.returncode == 2
    return worker.output()


class WorkerTest(ProjectTest):
    def setUp(self) -> None:
        super().setUp()
        self.tmp = self.enterContext(temporary_directory())
        self.environment |= {"PYTHONPATH": str(ROOT / "sdk/python/src"), "TMPDIR": str(self.tmp)}
        self.worker_token = self.create_token("--worker")["token"]
        (self.work / "tasks.py").write_text(PYTHON)

    def use_node(self) -> None:
        (self.work / "tasks.py").unlink()
        (self.work / "tasks.mjs").write_text(NODE)
        (self.work / "node_modules").mkdir()
        (self.work / "node_modules/bessemer").symlink_to(ROOT / "sdk/node")

    def write_manifest(self, rest: str = "") -> None:
        manifest = f'name = "shop"\n[package]\nmodules = ["tasks"]\n{rest}'
        (self.work / "bessemer.app.toml").write_text(manifest)

    def create_token(self, *options: str) -> dict[str, Any]:
        return json.loads(self.output("token", "create", "--json", *options))

    def start(self, *arguments: str, before: Sequence[str] = (), **variables: str) -> Worker:
        log = self.enterContext(temporary_directory()) / "log"
        env = self.environment | {"BESSEMER_TOKEN": self.worker_token} | variables
        processes = [] if "--processes" in arguments else ["--processes=1"]
        command = ["env", "-C", self.work, *before, binary(), "worker", *processes, *arguments]
        worker = Worker(spawn(*command, log=log, env=env), log)
        self.addCleanup(worker.remove)
        return worker

    def submit(self, code: str, *args: object) -> str:
        return self.output("task", "submit", code, json.dumps({"args": args})).strip()

    def result(self, task: str) -> Any:
        self.log_of(task)
        return self.ok(self.call("GET", f"{self.v1}/tasks/{task}/result"))

    def code(self, name: str) -> dict[str, Any]:
        return self.ok(self.call("GET", f"{self.v1}/codes/{name}"))

    def processes(self) -> list[str]:
        """Those that run in this test's directory."""
        found = []
        for link in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                found += [link.name] if (link / "cwd").readlink() == self.work else []
        return found

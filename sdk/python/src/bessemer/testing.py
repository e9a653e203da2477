"""Runs or records tasks in a test, or starts a real cluster.

The modes `testing.eager` and `testing.record` need no cluster. A mode applies to all threads and
all clients in the process, and differs from a cluster in these ways:

- It ignores delays, sleeps, `expires`, `timeout`, limits, pauses, retention and the manifest.
- A batch has only items of one group or one `submit_all`, and never waits. Retries run alone.
- It stores schedules, but never runs them.
- Using a queue raises an error.
- `soft_timeout` interrupts a synchronous function only if that runs in the main thread.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from unittest import mock

from . import _context
from ._client import Client
from ._eager import EagerClient
from ._eager import Submitted as Submitted
from ._errors import ConfigurationError, Error

START_SECONDS_MAX = 90
STOP_SECONDS_MAX = 40
COMMAND_SECONDS_MAX = 600


@contextlib.contextmanager
def eager(
    *, propagate: bool = False, signals: Mapping[str, object] | None = None
) -> Iterator[list[Submitted]]:
    """In a `with` block, runs each task inside its submit. It yields the list of submitted tasks.

    Serialization, hooks, retries and groups all take effect, and `breakpoint()` works. If a task
    fails, the failure is logged, and `TaskHandle.result` raises it.

    If synchronous code submits an `async def` function, the task runs on an event loop that lasts
    as long as the process, so connection pools work from one test to the next. With `asubmit` or
    `ainvoke`, the task runs on the caller's loop.

    Args:
        propagate: The submit itself raises the original exception of the job's last task.
        signals: The signals that every task gets, by name. A wait for another signal times out at
            once, or raises `StepError` if it has no timeout.
    """
    client = EagerClient(runs=True, propagate=propagate, signals=dict(signals or {}))
    with mock.patch.object(Client, "_substitute", client):
        yield client.calls


@contextlib.contextmanager
def record() -> Iterator[list[Submitted]]:
    """In a `with` block, records each task and runs none. It yields the list of submitted tasks."""
    client = EagerClient(runs=False, propagate=False)
    with mock.patch.object(Client, "_substitute", client):
        yield client.calls


class LocalCluster:
    """A running cluster, from `testing.local_cluster` or a fixture."""

    def __init__(self, binary: str) -> None:
        self._binary = binary
        self.client = Client()
        """A client for the cluster's project."""

    def run(self, *arguments: str, stdin: str = "") -> str:
        """Runs a `bessemer` command, as in `run("task", "list")`, and returns its output.

        Raises:
            Error: The command failed.
        """
        done = subprocess.run(
            [self._binary, *arguments],
            input=stdin,
            capture_output=True,
            encoding="utf-8",
            timeout=COMMAND_SECONDS_MAX,
        )
        if done.returncode:
            raise Error(f"`bessemer {' '.join(arguments)}` failed:\n{done.stdout}{done.stderr}")
        return done.stdout


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.communicate(timeout=STOP_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


@contextlib.contextmanager
def local_cluster() -> Iterator[LocalCluster]:
    """In a `with` block, runs one node of `bessemer dev`, which the SDK and child processes use.

    The program is at the path in `BESSEMER_BINARY`, beside this interpreter, or on the `PATH`.
    """
    # Tasks then run on the tests' interpreter.
    path = os.pathsep.join([os.path.dirname(sys.executable), *os.get_exec_path()])
    binary = shutil.which(os.environ.get("BESSEMER_BINARY") or "bessemer", path=path)
    if not binary:
        raise ConfigurationError("The bessemer program is not on the PATH or at BESSEMER_BINARY.")
    kept = {name: value for name, value in os.environ.items() if not name.startswith("BESSEMER_")}
    with contextlib.ExitStack() as stack:
        stack.enter_context(mock.patch.dict(os.environ, {**kept, "PATH": path}, clear=True))
        stack.enter_context(mock.patch.object(_context, "configured", None))
        directory = Path(tempfile.mkdtemp(prefix="bessemer-"))
        stack.callback(shutil.rmtree, directory, ignore_errors=True)
        os.environ["BESSEMER_DIR"] = str(directory / "cluster")
        # With the default weight, other tests on a busy machine would starve the tasks.
        os.environ["BESSEMER_TASK_CPU_WEIGHT"] = "100"
        with open(directory / "log", "wb") as log:
            process = subprocess.Popen(
                [binary, "dev", "--json", "--nodes=1", f"--http-port={free_port()}"],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
            )
        stack.callback(stop, process)
        assert process.stdout
        is_readable = select.select([process.stdout], [], [], START_SECONDS_MAX)[0]
        if not (line := process.stdout.readline() if is_readable else b""):
            raise Error(f"`bessemer dev` did not start:\n{(directory / 'log').read_text()}")
        started = json.loads(line)
        os.environ["BESSEMER_URL"] = started["nodes"][0]["http"]
        os.environ["BESSEMER_PROJECT"] = started["project_id"]
        os.environ["BESSEMER_TOKEN"] = started["token"]
        yield LocalCluster(os.path.abspath(binary))

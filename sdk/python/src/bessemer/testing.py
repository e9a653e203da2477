"""Runs or records tasks in a test, or starts a real cluster.

The modes `testing.eager` and `testing.record` need no cluster. A mode applies to all threads and
all clients in the process, and differs from a cluster in these ways:

- It ignores delays, `expires`, `timeout`, limits, costs, pauses, retention and the manifest.
- It cannot interrupt a running function. It refuses a cancelled one's steps and submits instead.
- `wait_tasks` runs the children inside the call, and suspends the job only if one of them waits.
- A batch has only items of one group or one `submit_all`, and never waits. Retries run alone.
- It stores schedules, but runs one only for `Schedule.run`.
- Using a queue or retrying a job by hand raises an error.
- `soft_timeout` interrupts a synchronous function only if that runs in the main thread.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import select
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from unittest import mock

from . import _context
from ._client import Client
from ._eager import EagerClient
from ._eager_jobs import Submitted as Submitted
from ._errors import ConfigurationError, Error
from ._io import ASYNCIO, BLOCKING, run
from ._values import Duration, milliseconds

START_SECONDS_MAX = 90
STOP_SECONDS_MAX = 40
COMMAND_SECONDS_MAX = 600
POLL_SECONDS = 0.05


class Eager(list[Submitted]):
    """The list of the tasks that were submitted in `testing.eager`, with the test's clock."""

    _client: EagerClient

    def advance(self, duration: Duration) -> None:
        """Lets time pass for the suspended jobs, and runs those whose sleep or timeout is over.

        They run in the order of their times, so a job may pass several waits. The clocks that the
        functions read, such as `datetime.now`, do not change.
        """
        run(self._client.advance(BLOCKING, milliseconds(duration, "duration")))

    async def aadvance(self, duration: Duration) -> None:
        """Lets time pass for the suspended jobs, and runs those whose sleep or timeout is over.

        They run in the order of their times, so a job may pass several waits. The clocks that the
        functions read, such as `datetime.now`, do not change.
        """
        await self._client.advance(ASYNCIO, milliseconds(duration, "duration"))


@contextlib.contextmanager
def eager(
    *, propagate: bool = False, signals: Mapping[str, object] | None = None
) -> Iterator[Eager]:
    """In a `with` block, runs each task inside its submit. It yields a `testing.Eager`.

    Serialization, hooks, retries and groups all take effect, and `breakpoint()` works. If a task
    fails, the failure is logged, and `TaskHandle.result` raises it.

    A job that sleeps or waits for a signal is suspended, and continues inside `TaskHandle.signal`
    or `testing.Eager.advance`. A wait for its result or stream skips its sleeps, unless the timeout
    is 0. Without a timeout, that also lets its other waits time out, if they have a timeout. If the
    job still cannot end, the wait raises `ResultTimeout` at once.

    If synchronous code submits an `async def` function, the task runs on an event loop that lasts
    as long as the process, so connection pools work from one test to the next. With `asubmit` or
    `ainvoke`, the task runs on the caller's loop.

    Args:
        propagate: The call that has run the job, such as its submit, raises the original exception
            of the job's last task. It does so after the job's hook has run.
        signals: The signals that every task gets at once, by name.
    """
    calls = Eager()
    calls._client = EagerClient(calls, runs=True, propagate=propagate, signals=dict(signals or {}))
    with mock.patch.object(Client, "_substitute", calls._client):
        yield calls


@contextlib.contextmanager
def record() -> Iterator[list[Submitted]]:
    """In a `with` block, records each task and runs none. It yields the list of submitted tasks."""
    calls: list[Submitted] = []
    with mock.patch.object(Client, "_substitute", EagerClient(calls, runs=False, propagate=False)):
        yield calls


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

    @contextlib.contextmanager
    def worker(self, *arguments: str) -> Iterator[None]:
        """In a `with` block, runs `bessemer worker` with these arguments, as in `worker("tasks")`.

        The worker has this process's interpreter, `sys.path`, environment and output. The block
        starts when the worker is ready, and its end interrupts the running tasks.

        Raises:
            Error: The worker did not start.
        """
        given = {one.partition("=")[0] for one in arguments}
        defaults = {"--drain-secs": "0"} | ({} if "--" in given else {"--python": sys.executable})
        options = [f"{name}={value}" for name, value in defaults.items() if name not in given]
        port = free_port()
        environment = {
            **os.environ,
            "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path)),
            "BESSEMER_OPS_LISTEN": f"127.0.0.1:{port}",
        }
        command = [self._binary, "worker", *options, *arguments]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, env=environment)
        try:
            deadline = time.monotonic() + START_SECONDS_MAX
            while not is_ready(port):
                if process.poll() is not None or time.monotonic() > deadline:
                    shown = " ".join(["bessemer worker", *arguments])
                    raise Error(f"`{shown}` did not start. Its output has the reason.")
                time.sleep(POLL_SECONDS)
            yield
        finally:
            stop(process)


def is_ready(port: int) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=START_SECONDS_MAX)
    try:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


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

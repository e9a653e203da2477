"""Child processes: the program under test, and other commands."""

import ctypes
import os
import pathlib
import signal
import subprocess
from collections.abc import Mapping
from typing import Any

from testkit.wait import Failed, under_load

ROOT = pathlib.Path(__file__).resolve().parents[2]
Variables = Mapping[str, str] | None
# For nodes and runners. Most tests share files with their tasks, and must also run without root.
# An explicit `task_user` still isolates.
UNISOLATED_ENV = {"BESSEMER_INSECURE_TASKS": "true"}


def binary() -> str:
    return os.path.abspath(os.environ["BESSEMER_BINARY"])


def own_environment() -> dict[str, str]:
    """The environment without what would configure a node or name another cluster."""
    return {
        name: text
        for name, text in os.environ.items()
        if not name.startswith("BESSEMER_") or name == "BESSEMER_MUTANT"
    }


def execute(
    *command: object,
    status: int | None = 0,
    env: Variables = None,
    stdin: str | bytes | int = "",
    **options: Any,
) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end. Raises `Failed` on another exit status; None accepts any.

    `env` is added to `own_environment`, and `stdin` is the input or a file descriptor. The output
    is text with its line ends unchanged. `options` are those of `subprocess.run`, whose `timeout`
    is for an idle machine.
    """
    source = stdin.encode() if isinstance(stdin, str) else stdin
    options["input" if isinstance(source, bytes) else "stdin"] = source
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "timeout": 180, **options}
    options["timeout"] = options["timeout"] and under_load(options["timeout"])
    words = list(map(str, command))
    done = subprocess.run(words, env={**own_environment(), **(env or {})}, **options)
    done.stdout, done.stderr = (done.stdout or b"").decode(), (done.stderr or b"").decode()
    if status not in (None, done.returncode):
        output = done.stdout + done.stderr
        raise Failed(f"{words} exited with {done.returncode} instead of {status}: {output}")
    return done


def bessemer(*arguments: object, **options: Any) -> subprocess.CompletedProcess[str]:
    """`execute` for the program under test."""
    return execute(binary(), *arguments, **options)


def spawn(*command: object, log: pathlib.Path, env: Variables = None) -> subprocess.Popen[bytes]:
    """Starts a command that appends its output to `log`, and stops when this thread exits."""
    with open(log, "ab") as file:
        return subprocess.Popen(
            list(map(str, command)),
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=file,
            env={**own_environment(), **UNISOLATED_ENV, **(env or {})},
            preexec_fn=die_with_parent,
        )


def die_with_parent():
    """Runs in the child: SIGTERM when the parent is gone."""
    pr_set_pdeathsig = 1
    ctypes.CDLL(None).prctl(pr_set_pdeathsig, signal.SIGTERM)


def process_is(pid, *words):
    """Whether `pid` lives and its command line holds all `words`."""
    try:
        command = pathlib.Path(f"/proc/{pid}/cmdline").read_bytes().decode("utf-8", "replace")
        state = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
    except (OSError, IndexError):
        return False
    return state != "Z" and all(word in command for word in words)

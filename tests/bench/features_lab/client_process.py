"""The benchmark's end of the line protocol that `clients/base.py` describes."""

import contextlib
import json
import pathlib
import select
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import testkit as clusters
from jobs_load import TIMEOUT_S


class ClientProcess:
    def __init__(self, process: subprocess.Popen[str], log: pathlib.Path) -> None:
        self.process, self.log = process, log

    def request(self, message: object) -> Any:
        requests, responses = self.process.stdin, self.process.stdout
        assert requests and responses
        with contextlib.suppress(BrokenPipeError):
            print(json.dumps(message), file=requests, flush=True)
        if not select.select([responses], [], [], TIMEOUT_S)[0]:
            raise clusters.Failed(f"a client has not responded in {TIMEOUT_S} s; see {self.log}")
        if not (line := responses.readline()):
            raise clusters.Failed(f"a client has failed: {self.log.read_text()[-3000:]}")
        return json.loads(line)


@contextlib.contextmanager
def started(
    command: Sequence[str], env: Mapping[str, str], log: pathlib.Path
) -> Iterator[ClientProcess]:
    """`env` is its whole environment, so that no proxy or cloud setting of the machine applies."""
    with open(log, "wb") as errors:
        process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            env=env,
            text=True,
            preexec_fn=clusters.die_with_parent,
        )
    try:
        yield ClientProcess(process, log)
    finally:
        try:
            process.communicate(timeout=10)  # It exits at the end of its input.
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

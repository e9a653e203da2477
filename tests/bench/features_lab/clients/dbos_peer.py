"""DBOS, which runs the workflows of `app.py` in this process, and starts them without a queue.

It has no Conductor key and no `DBOS__*` variable, so it uses only its database. libpq makes that
connection, and the audit hook refuses every connection and name lookup of Python's own.
"""

import os
import sys
import threading
import time
from typing import Any

from dbos import DBOS
from features_lab.clients.base import Client, Run

STARTED = threading.Semaphore(0)


def refuse_network(event: str, arguments: tuple[Any, ...]) -> None:
    if event in ("socket.connect", "socket.sendto", "socket.getaddrinfo", "socket.gethostbyname"):
        raise PermissionError(f"DBOS may use only its database, but called {event}{arguments}.")


def echo(value: Any) -> Any:
    return value


def identity(text: str) -> str:
    return text


def steps(texts: list[str]) -> list[str]:
    return [STEP(text) for text in texts]


def children(texts: list[str]) -> list[Any]:
    handles = [DBOS.start_workflow(WORKFLOWS["echo"], text) for text in texts]
    return [handle.get_result() for handle in handles]


def signalled() -> Any:
    STARTED.release()
    return DBOS.recv("go", timeout_seconds=3600)


STEP = DBOS.step()(identity)
WORKFLOWS: dict[str, Any] = {
    function.__name__: DBOS.workflow()(function) for function in (echo, steps, children, signalled)
}


class Dbos(Client):
    def prepare(self, load: str, name: str, inputs: list[Any]) -> Run:
        run = super().prepare(load, name, inputs)
        if load == "signal":
            for _ in inputs:
                STARTED.acquire()
            time.sleep(0.1)  # DBOS does not show when `recv` has saved its timeout and waits.
        return run

    def submit(self, function: str, *arguments: Any) -> Any:
        return DBOS.start_workflow(WORKFLOWS[function], *arguments)

    def result(self, job: Any) -> Any:
        return job.get_result()

    def signal(self, job: Any, value: Any) -> None:
        DBOS.send(job.workflow_id, value, "go")


if __name__ == "__main__":
    sys.addaudithook(refuse_network)
    url = os.environ["DATABASE_URL"]
    DBOS(config={"name": "features", "system_database_url": url, "enable_otlp": False})
    DBOS.launch()
    try:
        Dbos().serve()
    finally:
        DBOS.destroy()

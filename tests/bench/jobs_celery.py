"""Celery on Redis for `jobs.py`. Run as a script with Redis's port, it is the worker."""

import contextlib
import pathlib
import shutil
import sys
from collections.abc import Iterator
from typing import Any

import celery
import jobs_task
import redis
import testkit as clusters
from jobs_load import SLOTS, TIMEOUT_S, Call, event


def task(port: int) -> Any:
    url = f"redis://127.0.0.1:{port}"
    app = celery.Celery("jobs", broker=f"{url}/0", backend=f"{url}/1")
    app.conf.task_acks_late = True
    return app.task(jobs_task.work, name="work", shared=False, lazy=False)


class Celery:
    def __init__(self, port: int) -> None:
        self.port, self.pids = port, dict[int, str]()
        self.broker, self.results = (redis.Redis("127.0.0.1", port, db) for db in (0, 1))

    def roots(self) -> dict[int, str]:
        return self.pids

    def entries(self) -> float:
        return 0

    def is_up(self) -> bool:
        with contextlib.suppress(redis.ConnectionError):
            return bool(self.broker.ping())
        return False

    def connect(self, _caller: int) -> list[Call]:
        work = task(self.port)
        return [lambda given: work.delay(given).get(timeout=TIMEOUT_S)]

    def fill(self, count: int) -> None:
        self.results.flushdb()
        # Only the drain is timed.
        self.broker.config_set("appendfsync", "no")
        work = task(self.port)
        for number in range(count):
            work.apply_async([event(number)], queue="parked")
        self.broker.config_set("appendfsync", "always")

    def drain(self, count: int) -> None:
        self.broker.rename("parked", "celery")
        clusters.wait_until("Celery's results", 600, lambda: self.results.dbsize() >= count, 0.02)


@contextlib.contextmanager
def running(directory: pathlib.Path) -> Iterator[Celery]:
    if not shutil.which("redis-server"):
        raise clusters.Failed("redis-server is not on the PATH")
    directory.mkdir()
    system = Celery(clusters.free_ports(1))
    with contextlib.ExitStack() as stack:

        def start(role: str, *command: object) -> None:
            process = stack.enter_context(clusters.spawn(*command, log=directory / f"{role}.log"))
            stack.callback(process.terminate)
            system.pids[process.pid] = role

        where = ["--bind", "127.0.0.1", "--port", system.port, "--dir", directory]
        durable = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
        start("servers", "redis-server", *where, *durable)
        clusters.wait_until(f"Redis responds; its log is in {directory}", 30, system.is_up)
        start("workers", sys.executable, __file__, system.port)
        yield system


if __name__ == "__main__":
    task(int(sys.argv[1])).app.worker_main(["worker", "--pool=prefork", f"--concurrency={SLOTS}"])

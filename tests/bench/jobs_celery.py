"""Celery on Redis for the callers of `jobs.py`. As a script with Redis's URL, it is the worker."""

import contextlib
import dataclasses
import pathlib
import sys
from collections.abc import Iterator
from typing import Any

import celery
import jobs_redis
import jobs_task
import testkit as clusters
from jobs_load import SLOTS, TIMEOUT_S, Call


def task(url: str) -> Any:
    app = celery.Celery("jobs", broker=f"{url}/0", backend=f"{url}/1")
    app.conf.task_acks_late = True
    return app.task(jobs_task.work, name="work", shared=False, lazy=False)


@dataclasses.dataclass
class Celery:
    url: str
    pids: dict[int, str]

    def roots(self) -> dict[int, str]:
        return self.pids

    def entries(self) -> float:
        return 0

    def connect(self, _caller: int) -> list[Call]:
        work = task(self.url)
        return [lambda given: work.delay(given).get(timeout=TIMEOUT_S)]


@contextlib.contextmanager
def running(directory: pathlib.Path) -> Iterator[Celery]:
    with (
        jobs_redis.running(directory) as redis,
        clusters.spawn(sys.executable, __file__, redis.url, log=directory / "worker.log") as worker,
    ):
        try:
            yield Celery(redis.url, {redis.pid: "servers", worker.pid: "workers"})
        finally:
            worker.terminate()


if __name__ == "__main__":
    task(sys.argv[1]).app.worker_main(["worker", "--pool=prefork", f"--concurrency={SLOTS}"])

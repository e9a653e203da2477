"""A backlog of single jobs, drained in the same way on each system.

The backlog is filled while no worker runs. Only the middle of the drain is measured, which leaves
out the workers' start and the last, partly idle moments. Progress is read from the records that the
jobs write (`drain_job.py`), because polling would cost each system a different amount.
"""

import contextlib
import dataclasses
import itertools
import os
import pathlib
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Protocol

import drain_job
import jobs_cluster
import testkit as clusters
from jobs_load import Round, System, metered, processes

if TYPE_CHECKING:  # `training.py` runs without the peers' libraries.
    from jobs_redis import Redis

HERE = pathlib.Path(__file__).parent
PROJECTS = (f"drain-{number}" for number in itertools.count())
TIMEOUT_S = 600
# The measured part of a backlog. The rest must exceed what the workers run and prefetch at once.
FIRST, LAST = 0.2, 0.85
MEASURED = LAST - FIRST


class Backlog(System, Protocol):
    def fill(self, count: int, seconds: float) -> None:
        """Queues jobs that each wait for `seconds`."""

    def working(self, **env: str) -> contextlib.AbstractContextManager[None]:
        """Runs the workers, with `env` added to their environment."""

    def completed(self) -> int:
        """Jobs completed since `fill`, with their results stored if the system can store them."""


def submit(
    module: str, count: int, seconds: float, env: dict[str, str], python: str = sys.executable
) -> None:
    clusters.execute(python, HERE / f"{module}.py", count, seconds, env=env, timeout=600)


class OnBessemer(jobs_cluster.Bessemer):
    """`module` in one `bessemer worker`, in a new project."""

    def __init__(self, cluster: clusters.ConfiguredCluster, module: str, *flags: object) -> None:
        super().__init__(cluster, None, next(PROJECTS))
        self.module, self.flags, self.before = module, flags, 0
        with self.working():
            pass  # Registers the job.

    def fill(self, count: int, seconds: float) -> None:
        self.before += self.completed()
        submit(self.module, count, seconds, self.worker_env)

    def working(self, **env: str) -> contextlib.AbstractContextManager[None]:
        return self.worker(*self.flags, env=env)

    def completed(self) -> int:
        with self.api() as api:
            return int(api.call("GET", "/codes/job/stats")["complete"]) - self.before


class Distant(OnBessemer):
    """The SDK's job in a worker with default settings, which reaches the cluster at `urls`."""

    def __init__(self, cluster: clusters.ConfiguredCluster, urls: list[str]) -> None:
        self.urls = urls
        super().__init__(cluster, "drain_sdk")

    def working(self, **env: str) -> contextlib.AbstractContextManager[None]:
        env["BESSEMER_URL"] = ",".join(self.urls)
        return self.worker(self.module, processes=None, env=env)


@dataclasses.dataclass
class OnRedis:
    """`module`, whose workers are `python ARGUMENTS`. Each result is a key in database 1."""

    redis: "Redis"
    module: str
    arguments: str
    python: str = sys.executable
    pids: dict[int, str] = dataclasses.field(default_factory=dict)

    def roots(self) -> dict[int, str]:
        return {self.redis.pid: "servers", **self.pids}

    def entries(self) -> float:
        return 0

    def fill(self, count: int, seconds: float) -> None:
        self.redis.broker.flushall()
        with self.redis.without_fsync():
            submit(self.module, count, seconds, {"REDIS_URL": self.redis.url}, self.python)

    @contextlib.contextmanager
    def working(self, **env: str) -> Iterator[None]:
        env |= {"REDIS_URL": self.redis.url, "PYTHONPATH": os.fspath(HERE)}
        log = self.redis.directory / f"{self.module}.log"
        with clusters.spawn(self.python, *self.arguments.split(), log=log, env=env) as workers:
            self.pids = {workers.pid: "workers"}
            try:
                yield
            finally:
                workers.terminate()

    def completed(self) -> int:
        return int(self.redis.results.dbsize())


class BullMq(OnRedis):
    def completed(self) -> int:
        return int(self.redis.broker.zcard("bull:jobs:completed"))


class Journal:
    """The file of the jobs' records."""

    def __init__(self, path: str) -> None:
        self.path, self.env = pathlib.Path(path), {drain_job.VARIABLE: path}

    def reach(self, jobs: float) -> None:
        size = jobs * drain_job.RECORD.size
        what = f"{jobs:.0f} jobs have run"
        clusters.wait_until(what, TIMEOUT_S, lambda: self.path.stat().st_size >= size, 0.02)

    def take(self, system: Backlog, count: int) -> list[tuple[float, float]]:
        """Waits for a backlog's results, checks that each job ran once, and empties the file.

        Returns the start and the end of each job.
        """
        clusters.wait_until(f"{count} results", TIMEOUT_S, lambda: system.completed() >= count, 0.1)
        records = list(drain_job.RECORD.iter_unpack(self.path.read_bytes()))
        os.truncate(self.path, 0)
        missing = set(range(count)) - {number for number, _, _ in records}
        if missing or len(records) != count:
            found = f"{len(missing)} never ran, and there were {len(records)} runs"
            raise clusters.Failed(f"of {count} completed jobs, {found}")
        return [(began, ended) for _, began, ended in records]


@contextlib.contextmanager
def journal() -> Iterator[Journal]:
    """It is in memory, so that a job never waits for a sync of the servers' file system."""
    with tempfile.NamedTemporaryFile(prefix="bessemer-jobs-", dir="/dev/shm") as file:
        yield Journal(file.name)


def workers_mib(system: System) -> float:
    """Without the servers, and the handlers that other parts have left on them."""
    roots = {pid: role for pid, role in system.roots().items() if role != "servers"}
    return sum(one.resident_mib for one in processes(roots).values())


def drain(system: Backlog, count: int, wait_s: float) -> Round:
    """The round has no jobs if the backlog ended before the measurement began."""
    system.fill(count, wait_s)
    with journal() as records, system.working(**records.env):
        records.reach(FIRST * count)
        with metered(system) as result:
            opened = time.monotonic()
            records.reach(LAST * count)
            closed = time.monotonic()
        result.workers_mib = workers_mib(system)
        spans = records.take(system, count)
    # A job at an edge counts in part, because jobs that sleep end in waves.
    jobs = 0.0
    for began, ended in spans:
        if (inside := min(ended, closed) - max(began, opened)) > 0:
            jobs += inside / (ended - began)
            result.busy_s += inside
    result.jobs = round(jobs)
    return result


@dataclasses.dataclass
class Rounds:
    """Drains of one system, whose backlog grows from `count` until it is measured for `secs`."""

    system: Backlog
    count: int
    wait_s: float
    secs: float

    def __call__(self) -> Round:
        """A drain that is much too short is discarded, and so serves as a warm-up."""
        while (result := drain(self.system, self.count, self.wait_s)).seconds < self.secs * 2 / 3:
            needed = result.jobs / result.seconds * self.secs / MEASURED
            self.count = max(round(needed), self.count * 3 // 2)
        return result

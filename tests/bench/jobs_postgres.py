"""PgQueuer as a peer in `jobs.py`, on a PostgreSQL server that syncs each commit."""

import contextlib
import dataclasses
import os
import pathlib
from collections.abc import Iterator

import psycopg
import testkit as clusters
from jobs_drain import HERE, submit
from jobs_load import SLOTS
from testkit import databases


class Postgres(databases.Postgres):
    def command(self) -> list[str]:
        # This restores the default of PostgreSQL, which the tests lower.
        return [*super().command(), "--shared_buffers=128MB"]


@dataclasses.dataclass
class PgQueuer:
    """A `Backlog` whose workers each run `concurrency` jobs at a time."""

    server: Postgres
    database: psycopg.Connection
    python: str
    concurrency: int
    log: pathlib.Path
    pids: dict[int, str] = dataclasses.field(default_factory=dict)

    def roots(self) -> dict[int, str]:
        assert self.server.process
        return {self.server.process.pid: "servers", **self.pids}

    def entries(self) -> float:
        return 0

    def fill(self, count: int, seconds: float) -> None:
        self.database.execute("TRUNCATE pgqueuer, pgqueuer_log RESTART IDENTITY")
        submit("drain_pgqueuer", count, seconds, {"PGDSN": self.server.url()}, self.python)
        # Autovacuum would have given the planner these statistics while a real backlog grew.
        self.database.execute("VACUUM ANALYZE")

    @contextlib.contextmanager
    def working(self, **env: str) -> Iterator[None]:
        command = [self.python, HERE / "drain_pgqueuer.py", "work", SLOTS, self.concurrency]
        env["PGDSN"] = self.server.url()
        with clusters.spawn(*command, log=self.log, env=env) as workers:
            self.pids = {workers.pid: "workers"}
            try:
                yield
            finally:
                workers.terminate()

    def completed(self) -> int:
        query = "SELECT count(*) FROM pgqueuer_log WHERE status = 'successful'"
        return int(self.database.execute(query).fetchall()[0][0])


@contextlib.contextmanager
def running(python: str, concurrency: int, directory: pathlib.Path) -> Iterator[PgQueuer]:
    """Raises SkipTest if PostgreSQL is not installed."""
    with Postgres() as server, psycopg.connect(server.url(), autocommit=True) as database:
        if os.stat(server.directory).st_dev != os.stat(directory).st_dev:
            raise clusters.Failed(
                f"PostgreSQL's data in {server.directory} is on another file system than "
                f"{directory}. Set TMPDIR to a directory on that file system."
            )
        for command in "install", "autovac":
            clusters.execute(python, "-m", "pgqueuer", command, env={"PGDSN": server.url()})
        yield PgQueuer(server, database, python, concurrency, directory / "pgqueuer.log")

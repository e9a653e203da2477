"""The Redis of the peers in `jobs.py`, which syncs each write."""

import contextlib
import pathlib
import shutil
from collections.abc import Iterator

import redis
import testkit as clusters


class Redis:
    def __init__(self, directory: pathlib.Path, port: int, pid: int) -> None:
        self.directory, self.url, self.pid = directory, f"redis://127.0.0.1:{port}", pid
        self.broker, self.results = (redis.Redis("127.0.0.1", port, db) for db in (0, 1))

    def is_up(self) -> bool:
        with contextlib.suppress(redis.ConnectionError):
            return bool(self.broker.ping())
        return False

    @contextlib.contextmanager
    def without_fsync(self) -> Iterator[None]:
        """For filling a backlog, which is not timed."""
        self.broker.config_set("appendfsync", "no")
        yield
        self.broker.config_set("appendfsync", "always")


@contextlib.contextmanager
def running(directory: pathlib.Path) -> Iterator[Redis]:
    if not shutil.which("redis-server"):
        raise clusters.Failed("redis-server is not on the PATH")
    directory.mkdir()
    port = clusters.free_ports(1)
    where = ["--bind", "127.0.0.1", "--port", port, "--dir", directory]
    durable = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
    with clusters.spawn("redis-server", *where, *durable, log=directory / "redis.log") as process:
        try:
            server = Redis(directory, port, process.pid)
            clusters.wait_until(f"Redis responds; its log is in {directory}", 30, server.is_up)
            yield server
        finally:
            process.terminate()

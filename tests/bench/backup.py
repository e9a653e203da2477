"""What a backup costs a cluster in memory and throughput, on three nodes.

The leader streams the backup, and the CLI writes it to the nodes' disk. The same load runs before,
during and after it.
"""

import argparse
import base64
import concurrent.futures
import dataclasses
import os
import statistics
import threading
import time
from collections.abc import Callable
from typing import TypeVar

import bench
import driver
import testkit as clusters
from driver import positive
from loads import Project, connect, create_project, new_cluster, resident_bytes, run_load

LOAD = "--clients 64 --size 1024"
# Messages of the backlog in one request, which stays below the default limit of 256 KiB.
REQUEST_BYTES = 200_000
FILL_CLIENTS = 4
SAMPLE_S = 0.1

T = TypeVar("T")


@dataclasses.dataclass
class Round:
    """One run of the load."""

    messages_per_s: float
    post_p99_ms: float
    peak_mb: float


def fill(cluster: clusters.Cluster, project: Project, megabytes: int, size: int) -> None:
    """Posts a backlog of messages with `size` bytes, which do not compress."""
    count = max(1, min(100, REQUEST_BYTES // size))
    requests = -(-megabytes * 1_000_000 // (count * size * FILL_CLIENTS))

    def post(client: int) -> None:
        with connect(cluster, project, client) as api:
            for _ in range(requests):
                bodies = (base64.b64encode(os.urandom(size * 3 // 4)) for _ in range(count))
                messages = b",".join(b'{"body":"%s"}' % body for body in bodies)
                api.send("POST", "/queues/backlog/messages", b'{"messages":[%s]}' % messages)

    with concurrent.futures.ThreadPoolExecutor(FILL_CLIENTS) as pool:
        list(pool.map(post, range(FILL_CLIENTS)))


def with_peak(pid: int, work: Callable[[], T]) -> tuple[T, float]:
    """The result of `work`, and the highest resident memory in MB of the process meanwhile."""
    samples, done = [resident_bytes(pid)], threading.Event()

    def sample() -> None:
        while not done.wait(SAMPLE_S):
            samples.append(resident_bytes(pid))

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        result = work()
    finally:
        done.set()
        thread.join()
    return result, max(samples) / 1e6


def measure(options: argparse.Namespace, cluster: clusters.Cluster) -> dict[str, float]:
    fill(cluster, create_project(cluster, "backlog"), options.megabytes, options.size)
    bench.calm(cluster, 0.25)
    project, leader = create_project(cluster, "busy"), cluster.wait_leader()
    url, pid = cluster.urls[leader - 1], cluster.reload()["nodes"][leader - 1]["pid"]

    def load(phase: str) -> Round:
        measured, peak = with_peak(pid, lambda: run_load(cluster, project, LOAD, options.secs))
        found = Round(measured.messages_per_s, measured.post_p99_ms, peak)
        print(f"    {phase}: {found}", flush=True)
        return found

    def back_up() -> tuple[int, float]:
        path, began = options.dir / "measured.backup", time.monotonic()
        access = ["--url", url, "--token", cluster.info["admin_token"]]
        try:
            report = bench.run([cluster.binary, "backup", "create", path, "--json", *access], 3600)
            return int(report["bytes"]), time.monotonic() - began
        finally:
            path.unlink(missing_ok=True)

    alone, during = [load("before") for _ in range(options.rounds)], []
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        backup = pool.submit(with_peak, pid, back_up)
        while not backup.done():
            during.append(load("during"))
        (size, seconds), peak_mb = backup.result()
    # The backup ended within the last round.
    if len(during) < 2:
        raise clusters.Failed("the backup was shorter than a round: raise --megabytes")
    during.pop()
    before_mb = max(one.peak_mb for one in alone)
    alone += [load("after") for _ in range(options.rounds)]
    return {
        "backup_mb": size / 1e6,
        "backup_s": seconds,
        "alone_per_s": statistics.mean(one.messages_per_s for one in alone),
        "during_per_s": statistics.mean(one.messages_per_s for one in during),
        "alone_p99_ms": statistics.median(one.post_p99_ms for one in alone),
        "during_p99_ms": statistics.median(one.post_p99_ms for one in during),
        "before_peak_mb": before_mb,
        "during_peak_mb": peak_mb,
    }


def table(figures: dict[str, float]) -> driver.Table:
    alone, during = figures["alone_per_s"], figures["during_per_s"]
    before, peak = figures["before_peak_mb"], figures["during_peak_mb"]
    p99 = (f"{figures[name]:.1f}" for name in ("alone_p99_ms", "during_p99_ms"))
    return [
        ["figure", "without a backup", "during the backup", "result", "target"],
        ["messages/s", f"{alone:,.0f}", f"{during:,.0f}", f"{during / alone:.0%}", "over 70%"],
        ["peak memory, MB", f"{before:.0f}", f"{peak:.0f}", f"{peak - before:+.0f}", "under +100"],
        ["post p99, ms", *p99, "", ""],
    ]


def main() -> None:
    parser = driver.arguments(__doc__, secs=5, rounds=2)
    parser.add_argument("--megabytes", type=positive, default=2000, help="size of the backlog")
    parser.add_argument("--size", type=positive, default=16_000, help="bytes of its messages")
    options = parser.parse_args()
    bench.share_machine()
    with new_cluster(options.binary, options.dir) as cluster:
        figures = measure(options, cluster)
    print(f"    a backup of {figures['backup_mb']:,.0f} MB in {figures['backup_s']:.0f} s")
    driver.report(options, figures, table(figures))


if __name__ == "__main__":
    driver.run(main)

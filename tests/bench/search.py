"""What a search through a long queue costs a cluster in throughput and memory, on three nodes.

The leader searches for the last message, again and again. Rounds of the same load run with and
without that search in turns.

It makes the leader search a million messages of 256 bytes over and over, and measures the effect on
another project that posts, receives and acknowledges single messages over HTTP.
"""

import argparse
import concurrent.futures
import json
import os
import statistics
import threading
import time

import bench
import driver
import testkit as clusters
from backup import FILL_CLIENTS, LOAD, REQUEST_BYTES, with_peak
from driver import positive
from loads import Project, connect, create_project, new_cluster, run_load

NEEDLE = "order-4711"
SIDES = ("alone", "during")


def fill(cluster: clusters.Cluster, project: Project, total: int, size: int) -> None:
    """Posts `total` messages of about `size` bytes. Only the last has the needle."""
    batch = max(1, min(1000, REQUEST_BYTES // (size + 12)))

    def post(client: int) -> None:
        with connect(cluster, project, client) as api:
            for start in range(client * batch, total - 1, FILL_CLIENTS * batch):
                count = min(batch, total - 1 - start)
                messages = [{"body": os.urandom(size // 2).hex()} for _ in range(count)]
                api.send("POST", "/queues/q/messages", json.dumps({"messages": messages}).encode())

    with concurrent.futures.ThreadPoolExecutor(FILL_CLIENTS) as pool:
        list(pool.map(post, range(FILL_CLIENTS)))
    with connect(cluster, project, 0) as api:
        api.send("POST", "/queues/q/messages", b'{"messages":[{"body":"%s"}]}' % NEEDLE.encode())


class Search:
    """A search that keeps its place between rounds, and checks each complete pass."""

    def __init__(self, cluster: clusters.Cluster, project: Project, total: int) -> None:
        self.cluster, self.project, self.total = cluster, project, total
        self.cursor, self.examined, self.found = "", 0, 0

    def run(self, node: int, stop: threading.Event | None = None) -> float:
        """Searches until `stop`, or else to the end. Returns the messages examined per second."""
        began, before = time.monotonic(), self.examined
        with connect(self.cluster, self.project, node) as api:
            while True:
                path = f"/queues/q/search?text={NEEDLE}&previous={self.cursor}"
                page = json.loads(api.send("GET", path))
                self.cursor = page.get("next", "")
                self.examined += int(page["examined"])
                self.found += len(page["messages"])
                if not self.cursor and self.examined != self.found * self.total:
                    raise clusters.Failed(f"{self.found} matches in {self.examined} messages")
                if stop.is_set() if stop else not self.cursor:
                    return (self.examined - before) / (time.monotonic() - began)


def measure(options: argparse.Namespace, cluster: clusters.Cluster) -> driver.Figures:
    backlog, busy = create_project(cluster, "backlog"), create_project(cluster, "busy")
    fill(cluster, backlog, options.messages, options.size)
    bench.calm(cluster, 0.25)
    node, search = cluster.wait_leader() - 1, Search(cluster, backlog, options.messages)
    pid = cluster.reload()["nodes"][node]["pid"]
    _, before_mb = with_peak(pid, lambda: None)
    rate, peak_mb = with_peak(pid, lambda: search.run(node))
    figures = {"idle_examined_per_s": [rate], "idle_mb": [before_mb], "idle_peak_mb": [peak_mb]}
    for side in driver.alternating(SIDES, options.rounds):
        stop = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running = pool.submit(search.run, node, stop) if side == "during" else None
            try:
                load, peak_mb = with_peak(pid, lambda: run_load(cluster, busy, LOAD, options.secs))
            finally:
                stop.set()
        found = {"per_s": load.messages_per_s, "p99_ms": load.post_p99_ms, "peak_mb": peak_mb}
        if running:
            found["examined_per_s"] = running.result()
        print(f"    {side}: {load.messages_per_s:.0f} messages/s", flush=True)
        for name, value in found.items():
            figures.setdefault(f"{side}_{name}", []).append(value)
    return figures


def table(figures: driver.Figures) -> driver.Table:
    median = {name: f"{statistics.median(values):,.0f}" for name, values in figures.items()}
    kept = driver.ratio(figures["during_per_s"], figures["alone_per_s"])
    return [
        ["figure", "without a search", "during the search", "result", "target"],
        ["messages/s", median["alone_per_s"], median["during_per_s"], kept, "over 80%"],
        ["post p99, ms", median["alone_p99_ms"], median["during_p99_ms"], "", ""],
        ["peak memory when idle, MB", median["idle_mb"], median["idle_peak_mb"], "", "constant"],
        ["peak memory under load, MB", median["alone_peak_mb"], median["during_peak_mb"], "", ""],
        ["examined/s when idle", "", median["idle_examined_per_s"], "", ""],
        ["examined/s under load", "", median["during_examined_per_s"], "", ""],
    ]


def main() -> None:
    parser = driver.arguments(__doc__, secs=5, rounds=4)
    parser.add_argument("--messages", type=positive, default=1_000_000, help="length of the queue")
    parser.add_argument("--size", type=positive, default=256, help="bytes of its messages")
    options = parser.parse_args()
    bench.share_machine()
    with new_cluster(options.binary, options.dir) as cluster:
        figures = measure(options, cluster)
    driver.report(options, figures, table(figures))


if __name__ == "__main__":
    driver.run(main)

"""Push deliveries and invocations as ratios, in one run on three nodes.

The two sides of each ratio take turns, because the speed of a machine varies from minute to minute.

It pushes to a fast receiver on loopback while 64 clients post, and compares the deliveries with
messages that are pulled over HTTP. It repeats this next to a subscriber that refuses connections
and has 100,000 messages waiting. It also compares the time of an `invoke` with the time until its
task starts.
"""

import argparse
import contextlib
import os
import socket
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator

import bench
import driver
import testkit as clusters
from driver import Figures, positive, ratio
from loads import Project, command, connect, create_project, new_cluster, run_load

BODY_BYTES = 1024
LOAD = f"--clients 64 --size {BODY_BYTES}"
# Between two timed tasks, as in `bessemer bench tasks`, so that each finds an idle runner.
PAUSE_S = 0.02


def push_rate(cluster: clusters.Cluster, project: Project, secs: int) -> float:
    words = f"bench push --json {LOAD} --secs {secs} --warmup-secs 1".split()
    report = bench.run(command(cluster, project, *words), secs + 90)
    if report["failed_posts"]:
        print(f"    {report['failed_posts']} posts failed", flush=True)
    return float(report["deliveries_per_s"])


def memory_mib(cluster: clusters.Cluster) -> float:
    """Resident memory of a node, on average."""
    return float(bench.counted(cluster, "bessemer_process_resident_memory_bytes")) / (1 << 20)


@contextlib.contextmanager
def dead_subscriber(cluster: clusters.Cluster, project: Project, waiting: int) -> Iterator[None]:
    """A queue with `waiting` messages for a port that is bound, but refuses connections."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        subscriber = {"name": "dead", "url": f"http://127.0.0.1:{bound.getsockname()[1]}/"}
        push = {"subscribers": [subscriber], "retries": 100, "retries_delay_ms": 3000}
        with connect(cluster, project) as api:
            api.call("PUT", "/queues/dead", {"push": push})
            for posted in range(0, waiting, 100):
                messages = [{"body": random_body()} for _ in range(min(100, waiting - posted))]
                api.call("POST", "/queues/dead/messages", {"messages": messages})
        bench.calm(cluster, 0.25)
        yield
        with connect(cluster, project) as api:
            if (size := api.call("GET", "/queues/dead")["size"]) != waiting:
                raise clusters.Failed(f"{size} messages wait for the dead subscriber")
            api.call("DELETE", "/queues/dead")


def random_body() -> str:
    return os.urandom(BODY_BYTES // 2).hex()


def measure_tasks(cluster: clusters.Cluster, project: Project, count: int, into: Figures) -> None:
    """Times one task of each kind at a time, through each node in turn."""
    with connect(cluster, project) as api:
        api.call("PUT", "/codes/clock", {"command": "date +%s%N"})
        api.call("PUT", "/codes/trivial", {"command": 'echo ok > "$RESULT_FILE"'})
    for number in range(count):
        with connect(cluster, project, number) as api:
            api.connection.connect()
            sent_ns = time.time_ns()
            (task,) = api.call("POST", "/tasks", {"tasks": [{"code": "clock"}]})["ids"]
            api.call("GET", f"/tasks/{task}?wait_ms=30000")
            into["start_ms"].append((int(api.send("GET", f"/tasks/{task}/log")) - sent_ns) / 1e6)
            time.sleep(PAUSE_S)
            sent_ns = time.time_ns()
            result = api.send("POST", "/codes/trivial/invoke", b"payload")
            into["invoke_ms"].append((time.time_ns() - sent_ns) / 1e6)
            if result != b"ok\n":
                raise clusters.Failed(f"invoke returned {result!r}")
            time.sleep(PAUSE_S)


def measure(options: argparse.Namespace, cluster: clusters.Cluster) -> Figures:
    figures: Figures = defaultdict(list)
    project = create_project(cluster, "busy")

    def note(name: str, value: float) -> None:
        figures[name].append(value)
        print(f"    {name}: {value:.0f}", flush=True)
        bench.calm(cluster, 0.25)

    measure_tasks(cluster, project, options.tasks, figures)
    for _ in range(options.rounds):
        note("pull_per_s", run_load(cluster, project, LOAD, options.secs).messages_per_s)
        note("push_per_s", push_rate(cluster, project, options.secs))
        note("memory_mib", memory_mib(cluster))
        with dead_subscriber(cluster, project, options.waiting):
            note("push_beside_dead_per_s", push_rate(cluster, project, options.secs))
            note("memory_beside_dead_mib", memory_mib(cluster))
        bench.calm(cluster, 0.25)
    return figures


def table(figures: Figures, waiting: int) -> driver.Table:
    dead = f"beside a dead subscriber with {waiting:,} waiting"
    rows = [["figure", "value", "compared with", "value", "ratio", "target"]]
    for label, name, base_label, base, target in [
        ("deliveries/s", "push_per_s", "HTTP pull, messages/s", "pull_per_s", "at least 50%"),
        (f"deliveries/s {dead}", "push_beside_dead_per_s", "without", "push_per_s", "over 90%"),
        (f"MiB per node {dead}", "memory_beside_dead_mib", "without", "memory_mib", ""),
    ]:
        value, base_value = (f"{statistics.median(figures[key]):,.0f}" for key in (name, base))
        share = ratio(figures[name], figures[base])
        rows.append([label, value, base_label, base_value, share, target])
    invoke, start = (statistics.median(figures[key]) for key in ("invoke_ms", "start_ms"))
    latencies = ["invoke, median ms", f"{invoke:.1f}", "task start", f"{start:.1f}"]
    rows.append([*latencies, f"{invoke / start:.1f}x", "at most 3x"])
    return rows


def main() -> None:
    parser = driver.arguments(__doc__, secs=5, rounds=3)
    parser.add_argument("--waiting", type=positive, default=100_000, help="the dead backlog")
    parser.add_argument("--tasks", type=positive, default=100, help="timed tasks of each kind")
    options = parser.parse_args()
    bench.share_machine()
    with new_cluster(options.binary, options.dir) as cluster:
        figures = measure(options, cluster)
    driver.report(options, figures, table(figures, options.waiting))


if __name__ == "__main__":
    driver.run(main)

"""Push deliveries and invocations as ratios, in one run on three nodes: `./dev bench-push`.

The two sides of each ratio take turns, because the speed of a machine varies from minute to minute.
The script fails only if a measurement could not be made. To run it alone:

    PYTHONPATH=tests python3 tests/bench/push.py --binary BINARY --dir DIR
"""

import argparse
import contextlib
import http.client
import json
import os
import pathlib
import signal
import socket
import statistics
import sys
import time
import urllib.parse
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

import bench
import cluster as clusters
from release import Project, command, create_project, new_cluster, positive, ratio, run_load

BODY_BYTES = 1024
LOAD = f"--clients 64 --size {BODY_BYTES}"
# Between two timed tasks, as in `bessemer bench tasks`, so that each finds an idle runner.
PAUSE_S = 0.02

# The name of a figure to its value in each round.
Figures = dict[str, list[float]]


class Api:
    """One project on one node, over a connection that stays open."""

    def __init__(self, url: str, project: Project) -> None:
        self.project = project
        self.connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc, timeout=60)

    def close(self) -> None:
        self.connection.close()

    def send(self, method: str, path: str, body: bytes | None = None) -> bytes:
        headers = {"Authorization": f"Bearer {self.project.token}"}
        self.connection.request(method, f"/v1/projects/{self.project.id}{path}", body, headers)
        response = self.connection.getresponse()
        content = response.read()
        if response.status not in (200, 201, 204):
            raise clusters.Failed(f"{method} {path}: {response.status} {content[:300]!r}")
        return content

    def call(self, method: str, path: str, body: object = None) -> Any:
        content = self.send(method, path, None if body is None else json.dumps(body).encode())
        return json.loads(content or "null")


def connect(cluster: clusters.Cluster, project: Project, node: int = 0) -> contextlib.closing[Api]:
    return contextlib.closing(Api(cluster.urls[node % len(cluster.urls)], project))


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


def table(figures: Figures, waiting: int) -> str:
    dead = f"beside a dead subscriber with {waiting:,} waiting"
    rows = [["figure", "value", "compared with", "value", "ratio", "target"], ["---"] * 6]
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
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--result", type=pathlib.Path, help="JSON file for every round")
    parser.add_argument("--secs", type=positive, default=5, help="measured seconds of each load")
    parser.add_argument("--rounds", type=positive, default=3)
    parser.add_argument("--waiting", type=positive, default=100_000, help="the dead backlog")
    parser.add_argument("--tasks", type=positive, default=100, help="timed tasks of each kind")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    bench.share_machine()
    try:
        with new_cluster(options.binary, options.dir) as cluster:
            figures = measure(options, cluster)
    except (clusters.Failed, OSError) as failure:
        sys.exit(f"could not measure: {failure}")
    machine = bench.machine()
    if options.result:
        options.result.write_text(json.dumps({"machine": machine, **figures}, indent=1) + "\n")
    print(f"\n{table(figures, options.waiting)}\n")
    print(f"{machine['cores']} cores, {machine['processor']}")
    print(f"medians of {options.rounds} rounds of {options.secs} s; {LOAD}")


if __name__ == "__main__":
    main()

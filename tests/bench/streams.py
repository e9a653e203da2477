"""The latency of a stream's first item, what emitting jobs cost others, and how full batches get.

Four workers with one process each run the short jobs, on three nodes. A fifth runs the jobs that
emit. All share the machine, so the cost of streams includes the CPU time of their SDK.
"""

import argparse
import collections
import contextlib
import json
import statistics
import time
from collections.abc import Iterator
from typing import Any

import bench
import driver
import jobs_cluster
import testkit as clusters
from flow import submit
from jobs_cluster import Bessemer
from loads import Api
from streams_task import BATCH

WORKERS = 4
ITEMS_PER_S = 50
TIMEOUT_S = 300


def call(code: str, *arguments: object) -> dict[str, Any]:
    return {"code": code, "payload": json.dumps({"args": arguments})}


def events(api: Api, task: str) -> Iterator[dict[str, Any]]:
    deadline, query = time.monotonic() + TIMEOUT_S, ""
    while time.monotonic() < deadline:
        page = api.call("GET", f"/tasks/{task}/stream?wait_ms=25000{query}")
        yield from page["events"]
        if page["ended"]:
            return
        query = f"&after={page['next']}"
    raise clusters.Failed(f"the stream of task {task} has not ended")


def latencies(api: Api, samples: int) -> dict[str, float]:
    """The medians of alternating invocations, and submits that wait for their first item."""
    invokes, items = [], []
    for _ in range(samples):
        started = time.monotonic()
        api.call("POST", "/codes/empty/invoke?wait_ms=55000", {"args": []})
        invoked = time.monotonic()
        stream = events(api, api.call("POST", "/tasks", {"tasks": [call("first")]})["ids"][0])
        kinds = [next(stream)["kind"]]
        items.append(1000 * (time.monotonic() - invoked))
        invokes.append(1000 * (invoked - started))
        if (kinds := kinds + [event["kind"] for event in stream]) != ["item", "end"]:
            raise clusters.Failed(f"a stream of one item has the events {kinds}")
    return {"first_item_ms": statistics.median(items), "invoke_ms": statistics.median(invokes)}


def job_rate(api: Api, code: str, count: int, argument: object = None) -> float:
    """Jobs per second while a backlog drains. Its submission is not timed."""

    def completed() -> int:
        return int(api.call("GET", f"/codes/{code}/stats")["complete"])

    api.call("POST", f"/codes/{code}/pause")
    submit(api, [call(code, argument)] * count)
    goal, started = completed() + count, time.monotonic()
    api.call("POST", f"/codes/{code}/resume")
    clusters.wait_until(f"{count} jobs complete", TIMEOUT_S, lambda: completed() >= goal, 0.01)
    return count / (time.monotonic() - started)


@contextlib.contextmanager
def emitting(api: Api, options: argparse.Namespace, figures: driver.Figures) -> Iterator[None]:
    """Runs the emitters during the block, and then checks that no item is missing."""
    stop = options.dir / "stop"
    stop.unlink(missing_ok=True)
    calls = [call("emitter", ITEMS_PER_S, str(stop))]
    tasks = [api.call("POST", "/tasks", {"tasks": calls})["ids"][0] for _ in range(options.streams)]
    try:
        for task in tasks:
            next(events(api, task))
        yield
    finally:
        stop.touch()
    for task in tasks:
        api.call("GET", f"/tasks/{task}?wait_ms=30000")
    rates = []
    for task in tasks:
        *items, _ = events(api, task)
        count = api.call("GET", f"/tasks/{task}/result")
        if [item.get("value") for item in items] != [f'"token {n}"' for n in range(count)]:
            raise clusters.Failed(f"the stream of task {task} differs from what it has emitted")
        rates.append(1000 * count / max(1, items[-1]["at_ms"] - items[0]["at_ms"]))
    figures["items_per_s"].append(sum(rates))
    figures["planned_per_s"].append(ITEMS_PER_S * len(tasks))


def drain_batches(api: Api, options: argparse.Namespace, count: int) -> tuple[float, float]:
    """Jobs per second, and the mean size of their batches."""
    path = options.dir / "sizes"
    path.unlink(missing_ok=True)
    rate = job_rate(api, "batched", count, str(path))
    sizes = [int(line) for line in path.read_text().split()]
    if sum(sizes) != count or max(sizes) > BATCH:
        raise clusters.Failed(f"{count} jobs ran as {sum(sizes)}, in batches of up to {max(sizes)}")
    return rate, count / len(sizes)


def backlogs(options: argparse.Namespace) -> tuple[int, int]:
    return options.backlog, 10 * options.backlog


def measure(api: Api, options: argparse.Namespace) -> driver.Figures:
    figures: driver.Figures = collections.defaultdict(list)
    job_rate(api, "empty", options.backlog)  # Warms the processes.
    for _ in range(options.rounds):
        for name, value in latencies(api, options.samples).items():
            figures[name].append(value)
    for side in driver.alternating(["beside", "alone"], options.rounds):
        with emitting(api, options, figures) if side == "beside" else contextlib.nullcontext():
            figures[f"{side}_per_s"].append(job_rate(api, "empty", options.jobs))
    for count in backlogs(options):
        for side in driver.alternating(["batched", "single"], options.rounds):
            if side == "single":
                figures[f"single_{count}_per_s"].append(job_rate(api, "empty", count))
                continue
            rate, size = drain_batches(api, options, count)
            figures[f"batched_{count}_per_s"].append(rate)
            figures[f"size_{count}"].append(size)
    figures["size_max"] = [BATCH] * options.rounds
    return figures


def table(figures: driver.Figures, options: argparse.Namespace) -> driver.Table:
    def row(label: str, ours: str, base: str, target: str = "") -> list[str]:
        medians = (f"{statistics.median(figures[name]):,.1f}" for name in (ours, base))
        return [label, *medians, driver.ratio(figures[ours], figures[base]), target]

    beside = f"jobs/s beside {options.streams} jobs that emit, and alone"
    rows = [
        ["figure", "value", "base", "result", "target"],
        row("ms to the first item, and per invoke", "first_item_ms", "invoke_ms", "at most 200%"),
        row(beside, "beside_per_s", "alone_per_s", "at least 50%"),
        row("items/s that those jobs stored, and planned", "items_per_s", "planned_per_s"),
    ]
    for count in backlogs(options):
        backlog, rates = f"backlog of {count:,}", f"{count}_per_s"
        rows += [
            row(f"{backlog}: batch size, and limit", f"size_{count}", "size_max", "at least 95%"),
            row(f"{backlog}: jobs/s in batches, and singly", f"batched_{rates}", f"single_{rates}"),
        ]
    return rows


@contextlib.contextmanager
def workers(system: Bessemer, streams: int) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for number in range(WORKERS):
            flags = ("streams_task", "--app", "short")
            stack.enter_context(system.worker(*flags, processes=1, log_name=f"short-{number}"))
        emitters = ("streams_emitter", "--app", "emitters", "--threads", streams)
        stack.enter_context(system.worker(*emitters, processes=1))
        yield


def main() -> None:
    parser = driver.arguments(__doc__, rounds=3)
    add = parser.add_argument
    add("--samples", type=driver.positive, default=30, help="first items per round")
    add("--streams", type=driver.positive, default=200, help="jobs that emit")
    add("--jobs", type=driver.positive, default=500, help="jobs per round beside those")
    add("--backlog", type=driver.positive, default=200, help="the smaller backlog of batches")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a node setting, in TOML")
    options = parser.parse_args()
    options.dir = options.dir.absolute()
    directory = clusters.Cluster(options.binary, options.dir, fresh=True)
    directory.claim()
    bench.share_machine()
    with (
        jobs_cluster.started(options, "nodes") as system,
        workers(system, options.streams),
        system.api() as api,
    ):
        figures = measure(api, options)
    driver.report(options, figures, table(figures, options))
    directory.remove()


if __name__ == "__main__":
    driver.run(main)

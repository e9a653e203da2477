"""A step's latency relative to a post, and what sleeping tasks cost in job rate and memory.

Two clusters of three nodes drain the same jobs in turn. In one, tasks of the same code package are
asleep. Both share the machine, so background work would slow both: the nodes' idle CPU shows it.
No metric counts written rows, so the engine's tests check those of tasks without steps.
"""

import argparse
import collections
import pathlib
import statistics
import time
import zipfile

import bench
import driver
import jobs_cluster
import testkit as clusters
from flow import submit
from jobs_cluster import Bessemer
from jobs_load import metered

STEPS = 200
TIMEOUT_S = 900
BUFFERS = ("bessemer_state_memtable_bytes", "bessemer_log_cache_bytes")


def upload(system: Bessemer) -> None:
    path = system.cluster.directory / "steps.zip"
    with zipfile.ZipFile(path, "w") as package:
        package.write(pathlib.Path(__file__).with_name("steps_task.py"), "steps_task.py")
        for module in (clusters.ROOT / "sdk/python/src/bessemer").glob("*.py"):
            package.write(module, f"bessemer/{module.name}")
    flags = {"job": ["--instance-concurrency=32", "--retries=3"], "latency": ["--allow=post:posts"]}
    for code, own in flags.items():
        handler = f"--handler=steps_task.{code}"
        system.cli("code", "upload", code, path, "--runtime=python", handler, *own)
    system.cli("queue", "create", "posts")


def fill(system: Bessemer, count: int) -> None:
    """Returns when `count` tasks are asleep."""
    started = time.monotonic()
    with system.api() as api:
        submit(api, [{"code": "job", "payload": "true"}] * count)

        def is_asleep() -> bool:
            if api.call("GET", "/tasks?state=waiting&per_page=1")["tasks"]:
                return False
            return not api.call("GET", "/codes/job")["running"]

        clusters.wait_until(f"{count} tasks sleep", TIMEOUT_S, is_asleep, 0.5)
        if (found := api.call("GET", "/codes/job")["waiting"]) != count:
            raise clusters.Failed(f"{found} of {count} tasks sleep")
    print(f"    {count:,} tasks fell asleep in {time.monotonic() - started:.0f} s", flush=True)


def job_rate(system: Bessemer, count: int) -> float:
    with system.api() as api:

        def completed() -> int:
            return int(api.call("GET", "/codes/job/stats")["complete"])

        api.call("POST", "/codes/job/pause")
        submit(api, [{"code": "job", "payload": "false"}] * count)
        goal, started = completed() + count, time.monotonic()
        api.call("POST", "/codes/job/resume")
        clusters.wait_until(f"{count} jobs complete", TIMEOUT_S, lambda: completed() >= goal, 0.02)
    return count / (time.monotonic() - started)


def resources(system: Bessemer) -> driver.Figures:
    """Memory has one value for each node."""
    nodes = system.cluster.nodes
    with metered(system) as idle:
        time.sleep(2)
    return {
        "mib": [node.metric("bessemer_process_resident_memory_bytes") / 2**20 for node in nodes],
        "buffers_mib": [sum(map(node.metric, BUFFERS)) / 2**20 for node in nodes],
        "idle_cpu": [100 * idle.cpu_s["servers"] / idle.seconds],
    }


def measure(options: argparse.Namespace, systems: dict[str, Bessemer]) -> driver.Figures:
    figures: driver.Figures = collections.defaultdict(list)
    for system in systems.values():
        upload(system)
    for side in driver.alternating(systems, (options.rounds + 1) // 2):
        with systems[side].api() as api:
            medians = api.call("POST", "/codes/latency/invoke?wait_ms=55000", {"args": [STEPS]})
        for name, value in medians.items():
            figures[name].append(value)
    fill(systems["with"], options.tasks)
    for system in systems.values():
        job_rate(system, options.jobs)  # Starts the instances.
    for side in driver.alternating(systems, options.rounds):
        figures[f"{side}_per_s"].append(job_rate(systems[side], options.jobs))
    for side, system in systems.items():
        figures |= {f"{side}_{name}": values for name, values in resources(system).items()}
    return figures


def table(figures: driver.Figures, tasks: int) -> driver.Table:
    def row(label: str, ours: str, base: str, target: str, is_ratio: bool = False) -> list[str]:
        value, other = (statistics.median(figures[name]) for name in (ours, base))
        result = driver.ratio(figures[ours], figures[base]) if is_ratio else f"{value - other:+.1f}"
        return [label, f"{value:,.1f}", f"{other:,.1f}", result, target]

    sleeping = f"with {tasks:,} sleeping tasks and without"
    return [
        ["figure", "value", "base", "result", "target"],
        row("ms per step and per post", "step_ms", "post_ms", "at most 150%", True),
        row(f"jobs/s {sleeping}", "with_per_s", "without_per_s", "at least 95%", True),
        row(f"MiB of the median node {sleeping}", "with_mib", "without_mib", "under +50"),
        row("of that, write buffers and log cache", "with_buffers_mib", "without_buffers_mib", ""),
        row("CPU of the idle nodes, % of a core", "with_idle_cpu", "without_idle_cpu", ""),
    ]


def main() -> None:
    parser = driver.arguments(__doc__, rounds=4)
    add = parser.add_argument
    add("--tasks", type=driver.positive, default=100_000, help="sleeping tasks")
    add("--jobs", type=driver.positive, default=5000, help="jobs per round")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a node setting, in TOML")
    options = parser.parse_args()
    options.dir = options.dir.absolute()
    # Otherwise, instances would be replaced in some rounds only.
    options.set.append("handler_tasks_max = 10_000_000")
    directory = clusters.Cluster(options.binary, options.dir, fresh=True)
    directory.claim()
    bench.share_machine()
    with (
        jobs_cluster.started(options, "with") as sleeping,
        jobs_cluster.started(options, "without") as control,
    ):
        figures = measure(options, {"with": sleeping, "without": control})
    driver.report(options, figures, table(figures, options.tasks))
    directory.remove()


if __name__ == "__main__":
    driver.run(main)

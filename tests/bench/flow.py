"""The cost of many keys, of one key's backlog for a new key, and of a large task group.

Each result is a ratio within one run. Every part starts three new nodes with 16 slots each, and
runs a Python handler that returns the time. The task history quota is raised, so that no round has
to delete old tasks.

- `keys`: It measures the jobs per second for 20,000 tasks with 10,000 keys and `--key-concurrency
  1`. All tasks are submitted before any starts, and the time includes submitting them. It is
  compared with the same tasks without keys or a limit.
- `latency`: It measures the median time from the request to the handler's start, for 150 tasks with
  new keys. They are submitted one at a time, through each node in turn. Meanwhile another key has
  100,000 waiting tasks of 100 ms each, and runs 2 at a time. It is compared with an idle cluster.
- `groups`: It measures the elapsed time and the nodes' CPU time per member, from creating a group
  of 100,000 until its callback is posted. It is compared with three groups of 1,000 before the
  large group, and three after it.

`keys` and `latency` have three alternating rounds. In `latency`, the limit of the busy key leaves
some slots free. Without that limit, a task with a new key would also have to wait for a running
task to end.

A task with a key costs more than one without, because every node also updates that key's row, its
queue of waiting tasks, and its turn and rank among the keys.
"""

import argparse
import collections
import contextlib
import dataclasses
import json
import statistics
import time
import uuid
from collections.abc import Iterator

import bench
import driver
import jobs_cluster
import testkit as clusters
from driver import positive
from jobs_cluster import Bessemer
from jobs_load import Round, metered
from loads import Api

PARTS = ("keys", "latency", "groups")
HANDLER = """import time

def handler(event, context):
    started_ns = time.time_ns()
    if "sleep_ms" in event:
        time.sleep(event["sleep_ms"] / 1000)
    return started_ns
"""
REQUEST_TASKS_MAX = 1000
TASKS_PER_KEY = 2
# Between probes, so that each is alone.
PAUSE_S = 0.01
DRAIN_TIMEOUT_S = 1800
Task = dict[str, str]


def submit(api: Api, tasks: list[Task], path: str = "/tasks") -> None:
    for first in range(0, len(tasks), REQUEST_TASKS_MAX):
        api.call("POST", path, {"tasks": tasks[first : first + REQUEST_TASKS_MAX]})


def wait_for_none(api: Api, *states: str) -> None:
    def is_done() -> bool:
        code = api.call("GET", "/codes/job")
        return not any(code[state] for state in states)

    clusters.wait_until(f"no task is {' or '.join(states)}", DRAIN_TIMEOUT_S, is_done)


def run_backlog(system: Bessemer, tasks: list[Task]) -> Round:
    """Submits all tasks before any starts. The time includes the submission."""
    with system.api() as api:
        before = api.call("GET", "/codes/job/stats")["complete"]
        api.call("POST", "/codes/job/pause")
        with metered(system) as result:
            submit(api, tasks)
            api.call("POST", "/codes/job/resume")
            wait_for_none(api, "waiting", "running")
        result.jobs = api.call("GET", "/codes/job/stats")["complete"] - before
    if result.jobs != len(tasks):
        raise clusters.Failed(f"{result.jobs} of {len(tasks)} tasks completed")
    return result


def run_probes(system: Bessemer, count: int) -> Round:
    """Times tasks with new keys, from the request to the handler's clock, through each node."""
    times = []
    with contextlib.ExitStack() as stack:
        apis = [
            stack.enter_context(contextlib.closing(Api(url, system.project)))
            for url in system.cluster.urls
        ]
        apis[0].call("POST", "/codes/job/resume")
        with metered(system) as result:
            for index in range(count):
                time.sleep(PAUSE_S)
                api, path = apis[index % len(apis)], f"/codes/job/invoke?key={uuid.uuid4()}"
                sent_ns = time.time_ns()
                times.append((api.call("POST", path, {}) - sent_ns) / 1e6)
        # Else a backlog would use the machine while the other cluster is measured.
        apis[0].call("POST", "/codes/job/pause")
        wait_for_none(apis[0], "running")
    result.jobs, result.median_ms = count, statistics.median(times)
    return result


def run_group(system: Bessemer, size: int) -> Round:
    """From the group's creation to that of its callback."""
    name = str(uuid.uuid4())
    path = f"/task-groups/{name}"
    with system.api() as api:

        def has_ended() -> bool:
            return "ended_at_ms" in api.call("GET", f"{path}?wait_ms=20000")

        api.call("PUT", f"/queues/{name}", {})
        with metered(system) as result:
            api.call("POST", "/task-groups", {"name": name, "then": {"queue": name}})
            submit(api, [{"code": "job"}] * size, f"{path}/members")
            api.call("POST", f"{path}/seal")
            clusters.wait_until(f"a group of {size} ends", DRAIN_TIMEOUT_S, has_ended)
        group, callbacks = api.call("GET", path), api.call("GET", f"/queues/{name}")["total"]
    if (group["complete"], callbacks) != (size, 1):
        raise clusters.Failed(f"a group of {size} has {callbacks} callbacks: {group}")
    result.jobs = size
    return result


class Benchmark:
    """Each of `PARTS` is a method, and starts its own clusters."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.rounds: dict[str, list[Round]] = collections.defaultdict(list)
        self.table = [["figure", "value", "compared with", "value", "ratio", "target"]]

    @contextlib.contextmanager
    def cluster(self, name: str) -> Iterator[Bessemer]:
        source = self.options.dir / "job.py"
        source.write_text(HANDLER)
        with jobs_cluster.started(self.options, name) as system:
            # Else only later rounds would pay for deleting old tasks.
            system.cli("project", "quota", system.project.id, "--history-tasks-max", 100_000_000)
            system.cli("code", "upload", "job", source, "--handler", "job.handler")
            slow = {"code": "job", "payload": json.dumps({"sleep_ms": 100})}
            run_backlog(system, [slow] * (12 * self.options.slots))
            yield system

    def note(self, label: str, result: Round) -> Round:
        self.rounds[label].append(result)
        print(f"    {label}: {result.jobs} jobs in {result.seconds:.1f} s", flush=True)
        return result

    def add_row(self, unit: str, target: str, values: driver.Figures) -> None:
        """With the ratio of the first side to the second."""
        (side, first), (base, second) = values.items()
        medians = [statistics.median(some) for some in (first, second)]
        value, base_value = (f"{one:,.0f}" if one >= 100 else f"{one:.3g}" for one in medians)
        ratio = driver.ratio(first, second)
        self.table.append([f"{side}, {unit}", value, base, base_value, ratio, target])

    def keys(self) -> None:
        count = self.options.keys
        keyed = [{"code": "job", "key": str(uuid.uuid4())} for _ in range(count)]
        sides = {f"{count:,} keys": (keyed, 1), "no keys": ([{"code": "job"}] * count, 0)}
        rates: driver.Figures = {side: [] for side in sides}
        with self.cluster("keys") as system:
            for side in driver.alternating(sides, self.options.rounds):
                tasks, limit = sides[side]
                system.cli("code", "limits", "job", "--key-concurrency", limit or "none")
                result = self.note(side, run_backlog(system, tasks * TASKS_PER_KEY))
                rates[side].append(result.jobs / result.seconds)
        self.add_row("jobs/s", "at least 80%", rates)

    def latency(self) -> None:
        count, payload = self.options.waiting, json.dumps({"sleep_ms": self.options.task_ms})
        heavy = {"code": "job", "key": "heavy", "payload": payload}
        with self.cluster("backlog") as busy, self.cluster("idle") as idle:
            sides = {f"a new key beside {count:,} waiting": busy, "idle": idle}
            times: driver.Figures = {side: [] for side in sides}
            for system in sides.values():
                system.cli("code", "limits", "job", "--key-concurrency", 2)
                system.cli("code", "pause", "job")
            for side in driver.alternating(sides, self.options.rounds):
                with busy.api() as api:
                    submit(api, [heavy] * (count - api.call("GET", "/codes/job")["waiting"]))
                result = self.note(side, run_probes(sides[side], self.options.probes))
                times[side].append(result.median_ms)
                with busy.api() as api:
                    if not api.call("GET", "/codes/job")["waiting"]:
                        raise clusters.Failed("the backlog drained in a round; raise --waiting")
        self.add_row("ms", "at most 200%", times)

    def groups(self) -> None:
        """The large group runs once, between two series of small ones."""
        options = self.options
        large = (f"a group of {options.large_group:,}", options.large_group)
        small = (f"groups of {options.small_group:,}", options.small_group)
        with self.cluster("groups") as system:
            for label, size in [*[small] * options.rounds, large, *[small] * options.rounds]:
                self.note(label, run_group(system, size))
        elapsed, cpu = {}, {}
        for label, size in (large, small):
            # Each small group is compared with the same large one.
            rounds = self.rounds[label] * (2 * options.rounds // len(self.rounds[label]))
            elapsed[label] = [1000 * one.seconds / size for one in rounds]
            cpu[label] = [1000 * one.cpu_s["servers"] / size for one in rounds]
        self.add_row("ms per member", "at most 150%", elapsed)
        # A tiny group can take less than one tick of the CPU clock.
        if all(cpu[small[0]]):
            self.add_row("the nodes' CPU ms per member", "at most 150%", cpu)


def main() -> None:
    parser = driver.arguments(__doc__, rounds=3)
    add = parser.add_argument
    add("--parts", nargs="+", choices=PARTS, default=PARTS, help="what to measure (default: all)")
    for flag, default, meaning in (
        ("--keys", 10_000, f"distinct keys, with {TASKS_PER_KEY} tasks each"),
        ("--waiting", 100_000, "tasks in the backlog of one key"),
        ("--task-ms", 100, "run time of each task of that backlog"),
        ("--probes", 150, "tasks with a new key per round"),
        ("--large-group", 100_000, "members of the large group"),
        ("--small-group", 1000, "members of each small group"),
        ("--slots", 16, "slots of each of the three nodes"),
    ):
        add(flag, type=positive, default=default, help=f"{meaning} (default: {default})")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a node setting, in TOML")
    options = parser.parse_args()
    options.dir = options.dir.absolute()
    options.set.append(f"runner_slots={options.slots}")
    # Refuses a directory that has other contents.
    directory = clusters.Cluster(options.binary, options.dir, fresh=True)
    directory.claim()
    bench.share_machine()
    benchmark = Benchmark(options)
    try:
        for part in dict.fromkeys(options.parts):
            getattr(benchmark, part)()
    finally:
        rounds = {
            key: list(map(dataclasses.asdict, some)) for key, some in benchmark.rounds.items()
        }
        driver.report(options, rounds, benchmark.table)
    directory.remove()


if __name__ == "__main__":
    driver.run(main)

"""A Python job that imports boto3, on three nodes and on Celery with Redis, with 4 slots each.

docs/performance.md describes the method.
"""

import argparse
import collections
import contextlib
import dataclasses
import functools
import json
import os
import statistics
import time
import zipfile
from collections.abc import Callable

import bench
import bessemer
import driver
import jobs_celery
import jobs_cluster
import testkit as clusters
from driver import positive
from jobs_cluster import BATCH, POST_MAX, Bessemer
from jobs_load import SLOTS, TIMEOUT_S, Call, Round, backlog, closed_loop, event, metered, processes
from loads import Api
from testkit import engine as containers
from testkit import skips

PARTS = ("callers", "sdk", "lone", "backlog", "fresh", "package", "containers", "memory")
ROLES = ("servers", "shims", "workers", "callers", "other", "idle")
CALLERS = 16
# Between lone jobs, so that each finds the system idle.
PAUSE_S = 0.01
# Bessemer's backlog is so many times Celery's, so that both take seconds.
BACKLOG_FACTOR = 30


def rate(result: Round) -> float:
    return result.jobs / result.seconds


def latency(result: Round) -> float:
    return result.median_ms


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def wait_complete(api: Api, task: str) -> None:
    def ended() -> dict[str, object] | None:
        found = api.call("GET", f"/tasks/{task}?wait_ms=20000")
        return found if found.get("ended_at_ms") else None

    found = clusters.wait_until(f"task {task} ends", TIMEOUT_S, ended)
    if found["state"] != "complete":
        raise clusters.Failed(f"a task did not complete: {found}")


class Benchmark:
    """Each of `PARTS` is a method. A system starts when a part first needs it."""

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options, self.stack = options, stack
        self.rounds: dict[str, list[Round]] = collections.defaultdict(list)
        self.memory_mib: list[dict[str, float]] = []
        self.table = [["figure", "value", "compared with", "value", "ratio", "target"]]

    @functools.cached_property
    def ours(self) -> Bessemer:
        system = self.stack.enter_context(jobs_cluster.running(self.options, "processes"))
        closed_loop(system, system.connect, CALLERS, 1, 0)
        return system

    @functools.cached_property
    def celery(self) -> jobs_celery.Celery:
        system = self.stack.enter_context(jobs_celery.running(self.options.dir / "celery"))
        closed_loop(system, system.connect, CALLERS, 1, 0)
        return system

    def note(self, label: str, result: Round) -> Round:
        self.rounds[label].append(result)
        median = f", median {number(result.median_ms)} ms" if result.median_ms else ""
        print(f"    {label}: {result.jobs} jobs in {result.seconds:.1f} s{median}", flush=True)
        return result

    def compare(
        self,
        part: str,
        figure: Callable[[Round], float],
        target: str,
        sides: dict[str, Callable[[], Round]],
    ) -> None:
        """Adds a row with the ratio of the first side to the second."""
        values: driver.Figures = {side: [] for side in sides}
        for side in driver.alternating(sides, self.options.rounds):
            values[side].append(figure(self.note(f"{part}, {side}", sides[side]())))
        (side, first), (base, second) = values.items()
        label = f"{part}, {side}, {'jobs/s' if figure is rate else 'ms'}"
        value, base_value = (number(statistics.median(some)) for some in (first, second))
        self.table.append([label, value, base, base_value, driver.ratio(first, second), target])

    def busy(self, system: Bessemer | jobs_celery.Celery) -> Callable[[], Round]:
        return lambda: closed_loop(system, system.connect, CALLERS, self.options.secs, 0)

    def callers(self) -> None:
        sides = {"Bessemer": self.busy(self.ours), "Celery": self.busy(self.celery)}
        self.compare(f"{CALLERS} callers", rate, "at least 200%", sides)

    def connect_sdk(self, caller: int, invoke: bool) -> list[Call]:
        url, project = self.ours.cluster.urls[caller % 3], self.ours.project
        bessemer.configure(bessemer.Client(url, project=project.id, token=project.token))
        job = bessemer.function("sdk")
        return [job.invoke if invoke else lambda given: job.submit(given).result()]

    def sdk(self) -> None:
        ours, secs = self.ours, self.options.secs
        ours.upload_job("sdk", "--runtime", "python", "--handler", "jobs_sdk.job")
        for form in "invoke", "submit and result":
            connect = functools.partial(self.connect_sdk, invoke=form == "invoke")
            closed_loop(ours, connect, CALLERS, 1, 0)
            measure = functools.partial(closed_loop, ours, connect, CALLERS, secs, 0)
            self.compare(form, rate, "at least 80%", {"SDK": measure, "HTTP": self.busy(ours)})

    def lone(self) -> None:
        ours, celery, secs = self.ours, self.celery, self.options.secs / 2
        sides = {
            "Bessemer": lambda: closed_loop(ours, ours.connect_all, 1, secs, PAUSE_S),
            "Celery": lambda: closed_loop(celery, celery.connect, 1, secs, PAUSE_S),
        }
        self.compare("lone job", latency, "at most 150%", sides)

    def backlog(self) -> None:
        ours, celery, count = self.ours, self.celery, self.options.backlog
        ours.upload_job("batch", "--runtime", "python", "--handler", "jobs_task.batch")
        ours.cli("queue", "create", "backlog", "--worker", "batch", "--batch", BATCH)
        backlog(ours, 2 * SLOTS * BATCH)
        sides = {
            f"batches of {BATCH}": lambda: backlog(ours, count * BACKLOG_FACTOR),
            "Celery": lambda: backlog(celery, count),
        }
        self.compare("backlog", rate, "at least 1000%", sides)

    def fresh(self) -> None:
        self.ours.upload_job("fresh", "--", jobs_cluster.PYTHON, "jobs_task.py")
        connect = functools.partial(self.ours.connect, code="fresh")
        result = closed_loop(self.ours, connect, 2 * SLOTS, self.options.secs, 0)
        self.note("fresh process", result)
        self.table.append(["a fresh process per job, jobs/s", number(rate(result)), "", "", "", ""])

    def package(self) -> None:
        megabytes = self.options.package_mb
        sides = {
            f"{megabytes} MB": self.starts("large", 50 * megabytes, 20_000),
            "1 KB": self.starts("small", 1, 1000),
        }
        self.compare("fresh start", latency, "at most 300%", sides)

    def starts(self, code: str, files: int, file_bytes: int) -> Callable[[], Round]:
        """Uploads a package. A round times its tasks from the request to the worker's clock."""
        path = self.options.dir / f"{code}.zip"
        with zipfile.ZipFile(path, "w") as package:
            for index in range(files):
                package.writestr(f"{index % 50}/{index}", os.urandom(file_bytes))
        self.ours.cli("code", "upload", code, path, "--command", 'date +%s%N > "$RESULT_FILE"')

        def start_ms(api: Api) -> float:
            time.sleep(PAUSE_S)
            sent_ns = time.time_ns()
            return (int(api.send("POST", f"/codes/{code}/invoke", b"")) - sent_ns) / 1e6

        def measure() -> Round:
            with self.ours.api() as api:
                start_ms(api)
                with metered(self.ours) as result:
                    times = [start_ms(api) for _ in range(10 * self.options.secs)]
            result.jobs, result.median_ms = len(times), statistics.median(times)
            return result

        return measure

    def containers(self) -> None:
        if lacking := containers.missing():
            skips.report("jobs in containers", lacking)
            return
        with containers.Engine(self.options.dir) as engine:
            words = ["import", "--change", "ENV PATH=/bin", "-", jobs_cluster.IMAGE]
            engine.docker(*words, input=jobs_cluster.python_image())
            with jobs_cluster.running(self.options, "containers", engine) as system:
                closed_loop(system, system.connect, CALLERS, 2, 0)
                sides = {"containers": self.busy(system), "processes": self.busy(self.ours)}
                self.compare(f"{CALLERS} callers", rate, "at least 80%", sides)

    def memory(self) -> None:
        """Each job is a task. One chunk of them runs while the next waits."""
        chunk = max(1, min(POST_MAX, self.options.jobs // 10))
        chunks = max(10, self.options.jobs // chunk)
        tasks = [{"code": "job", "payload": json.dumps(event(index))} for index in range(chunk)]
        with self.ours.api() as api, metered(self.ours) as result:
            last = api.call("POST", "/tasks", {"tasks": tasks})["ids"][-1]
            for done in range(1, chunks + 1):
                running = last
                if done < chunks:
                    last = api.call("POST", "/tasks", {"tasks": tasks})["ids"][-1]
                wait_complete(api, running)
                result.jobs += chunk
                if done % max(1, chunks // 50) == 0:
                    self.sample_memory(result.jobs)
        self.note("submitted tasks", result)
        fifth = len(self.memory_mib) // 5
        for role in ROLES[:3]:
            series = [sample[role] for sample in self.memory_mib]
            early, late = max(series[fifth : 2 * fifth]), max(series[-fifth:])
            label = f"peak MiB of all {role}, last fifth of {result.jobs:,} jobs"
            row = [label, number(late), "second fifth", number(early), f"{late / early:.0%}"]
            self.table.append([*row, "flat"])

    def sample_memory(self, jobs: int) -> None:
        sample = dict.fromkeys(ROLES[:3], 0.0)
        for process in processes(self.ours).values():
            sample[process.role] += process.resident_mib
        self.memory_mib.append({"jobs": jobs, **sample})
        sizes = ", ".join(f"{role} {mib:.0f}" for role, mib in sample.items())
        print(f"    MiB after {jobs} jobs: {sizes}", flush=True)

    def report(self) -> None:
        costs = [["per job", "log entries", *(f"{role}, CPU ms" for role in ROLES)]]
        for label, rounds in self.rounds.items():
            jobs = sum(one.jobs for one in rounds)
            totals = [sum(one.entries for one in rounds)]
            totals += [1000 * sum(one.cpu_s.get(role, 0) for one in rounds) for role in ROLES]
            costs.append([label, *(number(total / jobs) if total else "" for total in totals)])
        driver.print_table(costs)
        figures = {key: list(map(dataclasses.asdict, some)) for key, some in self.rounds.items()}
        driver.report(self.options, {**figures, "memory_mib": self.memory_mib}, self.table)


def main() -> None:
    parser = driver.arguments(__doc__, secs=3, rounds=3)
    add = parser.add_argument
    add("--parts", nargs="+", choices=PARTS, default=PARTS, help="what to measure (default: all)")
    add("--skip", nargs="+", choices=PARTS, default=(), help="parts to leave out")
    add("--backlog", type=positive, default=1500, help=f"of Celery; ours is {BACKLOG_FACTOR}x")
    add("--package-mb", type=positive, default=50, help="size of the large package")
    add("--jobs", type=positive, default=500_000, help="of the memory part")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a node setting, in TOML")
    options = parser.parse_args()
    options.dir = options.dir.absolute()
    # Refuses a directory that has other contents.
    directory = clusters.Cluster(options.binary, options.dir, fresh=True)
    directory.claim()
    bench.share_machine()
    with contextlib.ExitStack() as stack:
        benchmark = Benchmark(options, stack)
        try:
            for part in options.parts:
                if part not in options.skip:
                    getattr(benchmark, part)()
        finally:
            benchmark.report()
    directory.remove()


if __name__ == "__main__":
    driver.run(main)

"""Python jobs on three nodes, and on Taskiq, PgQueuer, Dramatiq, BullMQ and Celery.

docs/project/performance.md describes the systems, and the parts for which it gives figures.
`--baseline BINARY` adds a second Bessemer cluster and worker to the parts `empty`, `wide`,
`waiting`, `distant`, `backlog`, `unchanged` and `latencies`, so that one run shows the effect of a
change. Both sides use the checkout's Python SDK.

The part `steady` measures the worker's memory while it runs 200,000 jobs of the `waiting` kind. The
part `latencies` measures these:

- `delay()`: It measures the time until the call returns, which it does when the task is stored.
- `delay().get()`: It measures the time until the caller has the task's result.
- link of a chain: It measures the time from submitting a chain of 50 tasks until the caller has the
  last result, divided by 50.
- `update_state`: It measures the time of that call inside a running task.

In the remaining parts, the job imports boto3 and hashes 200 bytes. It runs as a handler on the
three nodes, which have 2, 1 and 1 task slots. Each caller is a Python process that submits a job
and waits for its result, with `invoke` over HTTP or with Celery's `delay().get()`.

- `callers`: It measures the jobs per second with 16 callers, each of which waits for its result.
- `sdk`: It is like `callers`, but both the callers and the job use the Python SDK. It is compared
  with `callers`.
- `worker`: It is like `callers`, but an SDK function runs on a worker. It is compared with the same
  function deployed to the nodes.
- `lone`: It measures the median latency of one job at a time. The jobs are 10 ms apart, and are
  submitted through each node in turn.
- `batches`: It measures the jobs per second while a queue trigger drains a queue with `--batch
  100`.
- `fresh`: It measures the jobs per second when each job gets a new process.
- `package`: It measures the median time from the request until a new task program starts. The code
  package is already cached, and has 50 MB in 2,500 files.
- `containers`: It is like `callers`, but runs on a second cluster, in a container image that is
  made from the host's Python. It needs root and Docker.
- `memory`: It submits 500,000 tasks, and compares the peak resident memory in the last fifth of the
  run with the peak in the second fifth, when the task history is already full.
"""

import argparse
import collections
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import shutil
import statistics
import sys
import time
import unittest
import zipfile
from collections.abc import Callable, Mapping

import bench
import bessemer
import driver
import jobs_celery
import jobs_cluster
import jobs_delay
import jobs_drain
import jobs_postgres
import jobs_redis
import testkit as clusters
from driver import positive
from jobs_cluster import BATCH, POST_MAX, Bessemer
from jobs_drain import HERE, Backlog, BullMq, Distant, OnBessemer, OnRedis, Rounds, workers_mib
from jobs_load import SLOTS, TIMEOUT_S, Call, Round, closed_loop, event, metered, processes
from loads import Api
from testkit import engine as containers
from testkit import skips

PARTS = (
    *("empty", "wide", "waiting", "distant", "backlog", "unchanged", "latencies", "callers"),
    *("sdk", "worker", "lone", "batches", "fresh", "package", "containers", "memory", "steady"),
)
PEERS = ("Taskiq", "PgQueuer", "Dramatiq", "BullMQ")
ROLES = ("servers", "shims", "workers", "callers", "other", "idle")
BASELINE = "baseline"
CALLERS = 16
# Between lone jobs, so that each finds the system idle.
PAUSE_S = 0.01
WAIT_S = 0.5
# Of the part `distant`.
SHORT_JOB_S, ROUND_TRIP_S = 0.005, 0.002
CELERY_TARGETS = {"delay()": "at most 120%", "link of a chain": "at most 100%"}


def rate(result: Round) -> float:
    return result.jobs / result.seconds


def latency(result: Round) -> float:
    return result.median_ms


def memory(result: Round) -> float:
    return result.workers_mib


UNITS: dict[object, str] = {rate: "jobs/s", latency: "ms", memory: "workers' MiB"}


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
    def nodes(self) -> Bessemer:
        return self.stack.enter_context(jobs_cluster.started(self.options, "processes"))

    @functools.cached_property
    def ours(self) -> Bessemer:
        """The nodes, with warm instances of the code package `job`."""
        system = self.nodes
        system.upload_job("job", *jobs_cluster.HANDLER)
        closed_loop(system, system.connect, CALLERS, 1, 0)
        return system

    @functools.cached_property
    def celery(self) -> jobs_celery.Celery:
        system = self.stack.enter_context(jobs_celery.running(self.options.dir / "celery"))
        closed_loop(system, system.connect, CALLERS, 1, 0)
        return system

    @functools.cached_property
    def redis(self) -> jobs_redis.Redis:
        return self.stack.enter_context(jobs_redis.running(self.options.dir / "redis"))

    @functools.cached_property
    def baseline(self) -> Bessemer:
        options = argparse.Namespace(**{**vars(self.options), "binary": self.options.baseline})
        return self.stack.enter_context(jobs_cluster.started(options, "baseline"))

    def note(self, label: str, result: Round) -> Round:
        self.rounds[label].append(result)
        median = f", median {number(result.median_ms)} ms" if result.median_ms else ""
        took = f"{result.jobs} jobs in {result.seconds:.1f} s, {number(rate(result))} jobs/s"
        print(f"    {label}: {took}{median}", flush=True)
        return result

    def compare(
        self,
        part: str,
        figure: Callable[[Round], float],
        target: str,
        sides: Mapping[str, Callable[[], Round]],
    ) -> None:
        for side in driver.alternating(sides, self.options.rounds):
            self.note(f"{part}, {side}", sides[side]())
        self.add_rows(part, figure, target, *sides)

    def add_rows(
        self, part: str, figure: Callable[[Round], float], target: str, *sides: str
    ) -> None:
        """The ratios of the first side to each other one. `target` is that of the first peer."""
        ours, *others = (list(map(figure, self.rounds[f"{part}, {side}"])) for side in sides)
        label = f"{part}, {sides[0]}, {UNITS[figure]}"
        value = number(statistics.median(ours))
        if not others:
            self.table.append([label, value, "", "", "", ""])
        for base, theirs in zip(sides[1:], others, strict=True):
            row = [base, number(statistics.median(theirs)), driver.ratio(ours, theirs)]
            self.table.append([label, value, *row, "" if base == BASELINE else target])
            target = ""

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

    def worker(self) -> None:
        """The same function of the SDK on both sides, in two projects of one cluster."""
        self.ours.upload_job("sdk", "--runtime", "python", "--handler", "jobs_sdk.job")
        local = Bessemer(self.ours.cluster, None, "worker")
        with local.worker("jobs_sdk"):
            sides: dict[str, Callable[[], Round]] = {}
            for side, system in ("worker", local), ("deployed", self.ours):
                connect = functools.partial(system.connect, code="sdk")
                load = functools.partial(closed_loop, system, connect, CALLERS, pause_s=0)
                load(secs=1)
                sides[side] = functools.partial(load, secs=self.options.secs)
            self.compare(f"{CALLERS} callers", rate, "at least 100%", sides)

    def lone(self) -> None:
        ours, celery, secs = self.ours, self.celery, self.options.secs / 2
        sides = {
            "Bessemer": lambda: closed_loop(ours, ours.connect_all, 1, secs, PAUSE_S),
            "Celery": lambda: closed_loop(celery, celery.connect, 1, secs, PAUSE_S),
        }
        self.compare("lone job", latency, "at most 100%", sides)

    def drains(
        self, part: str, target: str, systems: Mapping[str, Backlog], count: int, wait_s: float = 0
    ) -> None:
        """`count` is the first backlog, from whose rate each system's later ones are sized."""
        secs = self.options.secs
        sides = {name: Rounds(one, count, wait_s, secs) for name, one in systems.items()}
        self.compare(part, rate, target, sides)

    def with_workers(
        self, peers: Mapping[str, Backlog], module: str, *flags: object, name: str = "Bessemer"
    ) -> dict[str, Backlog]:
        """The sides of a comparison: a worker with `flags`, the peers, and the baseline if any."""
        sides = {name: OnBessemer(self.nodes.cluster, module, *flags), **peers}
        if self.options.baseline:
            sides[BASELINE] = OnBessemer(self.baseline.cluster, module, *flags)
        return sides

    def functions(self, peers: Mapping[str, Backlog], *flags: object) -> dict[str, Backlog]:
        return self.with_workers(peers, "drain_sdk", "drain_sdk", *flags)

    def celery_on_redis(self, module: str) -> OnRedis:
        worker = f"-m celery -A {module} worker --pool=prefork --concurrency={SLOTS}"
        return OnRedis(self.redis, module, worker)

    def celery_on_both(self, module: str) -> dict[str, Backlog]:
        peers = {"on Redis": self.celery_on_redis(module)}
        return self.with_workers(peers, module, "--celery", f"{module}:app", name="on Bessemer")

    def redis_peers(self, threads: int, *names: str) -> dict[str, Backlog]:
        """Those of `names` that `--peers` selects, with `threads` jobs at once in each process."""

        def taskiq() -> Backlog:
            worker = f"-m taskiq worker drain_taskiq:broker --workers {SLOTS}"
            # At its default level, Taskiq logs each job.
            worker += f" --max-async-tasks {threads} --log-level WARNING"
            return OnRedis(self.redis, "drain_taskiq", worker, self.options.peers_python)

        def dramatiq() -> Backlog:
            worker = f"-m dramatiq drain_dramatiq --processes {SLOTS} --threads {threads}"
            return OnRedis(self.redis, "drain_dramatiq", worker)

        def bullmq() -> Backlog:
            return BullMq(self.redis, "drain_bullmq", f"-m drain_bullmq work {SLOTS} {threads}")

        peers = {"Taskiq": taskiq, "Dramatiq": dramatiq, "BullMQ": bullmq}
        return {name: peers[name]() for name in names if name in self.options.peers}

    def empty(self) -> None:
        peers = self.redis_peers(8, "Taskiq", "Dramatiq", "BullMQ")
        target = "at least 200%" if "Taskiq" in peers else ""
        self.drains("empty jobs", target, self.functions(peers, "--threads", 8), 5000)

    def wide(self) -> None:
        """Empty jobs, 100 at a time in each process."""
        peers: dict[str, Backlog] = {}
        with contextlib.ExitStack() as stack:
            if "PgQueuer" in self.options.peers:
                peer = jobs_postgres.running(self.options.peers_python, 100, self.options.dir)
                try:
                    peers["PgQueuer"] = stack.enter_context(peer)
                except unittest.SkipTest as reason:
                    skips.report("jobs relative to PgQueuer", reason)
            systems = self.functions(peers, "--threads", 100)
            self.drains("empty jobs, 100 at once", "at least 100%", systems, 15_000)

    def waiting(self) -> None:
        systems = self.functions(self.redis_peers(100, "Dramatiq", "BullMQ"), "--threads", 100)
        self.drains("waiting jobs", "at least 100%", systems, 6000, WAIT_S)
        self.add_rows("waiting jobs", memory, "at most 200%", *systems)

    def distant(self) -> None:
        """Short jobs on a worker with default settings, whose connections are delayed."""
        part, systems, sides = "distant worker", {"Bessemer": self.nodes}, {}
        if self.options.baseline:
            systems[BASELINE] = self.baseline
        with contextlib.ExitStack() as stack:
            for side, system in systems.items():
                direct, log = system.cluster.urls, system.cluster.directory / "proxy.log"
                urls = stack.enter_context(jobs_delay.running(direct, ROUND_TRIP_S, log))
                worker = Distant(system.cluster, urls)
                slots = worker.worker_processes
                count = round(slots * self.options.secs / SHORT_JOB_S / jobs_drain.MEASURED)
                sides[side] = Rounds(worker, count, SHORT_JOB_S, self.options.secs)
            added_ms = jobs_delay.request_ms(urls[0]) - jobs_delay.request_ms(direct[0])
            self.compare(part, rate, "", sides)
        for side in sides:
            shares = [one.busy_s / one.seconds / slots for one in self.rounds[f"{part}, {side}"]]
            label = f"{part}, {side}, busy time of {slots} processes at {added_ms:.1f} ms"
            target = "" if side == BASELINE else "at least 90%"
            self.table.append([label, driver.ratio(shares, [1] * len(shares)), "", "", "", target])

    def backlog(self) -> None:
        systems = self.functions({"Celery": self.celery_on_redis("drain_celery")})
        self.drains("backlog", "at least 200%", systems, 1000)

    def unchanged(self) -> None:
        """One Celery application on both systems."""
        self.drains("Celery's backlog", "at least 100%", self.celery_on_both("drain_celery"), 1000)

    def latencies(self) -> None:
        """The calls of one Celery application on both systems, while they are otherwise idle."""
        systems = self.celery_on_both("latency_celery")
        command = sys.executable, HERE / "latency_celery.py", self.options.secs
        with contextlib.ExitStack() as workers:
            for system in systems.values():
                workers.enter_context(system.working())
            for side in driver.alternating(systems, self.options.rounds):
                system = systems[side]
                env = {"REDIS_URL": self.redis.url}
                if isinstance(system, OnBessemer):
                    env = system.worker_env
                calls = json.loads(clusters.execute(*command, env=env).stdout)
                for call, ms in calls.items():
                    result = Round(len(ms), sum(ms) / 1000, statistics.median(ms))
                    self.note(f"Celery's {call}, {side}", result)
        for call in calls:
            self.add_rows(f"Celery's {call}", latency, CELERY_TARGETS.get(call, ""), *systems)

    def steady(self) -> None:
        """The memory of one worker over many waiting jobs."""
        system = OnBessemer(self.nodes.cluster, "drain_sdk", "drain_sdk", "--threads", 100)
        chunk, sizes = self.options.waiting_jobs // 10, []
        with jobs_drain.journal() as records, system.working(**records.env):
            for _ in range(10):
                system.fill(chunk, WAIT_S)
                records.take(system, chunk)
                sizes.append(workers_mib(system))
        label, early, late = f"workers' MiB after {10 * chunk:,} waiting jobs", sizes[1], sizes[-1]
        row = [label, number(late), f"after {2 * chunk:,}", number(early), f"{late / early:.0%}"]
        self.table.append([*row, "flat"])

    def batches(self) -> None:
        ours, label = self.ours, f"messages in batches of {BATCH}"
        ours.upload_job("batch", "--runtime", "python", "--handler", "jobs_task.batch")
        ours.cli("queue", "create", "backlog", "--worker", "batch", "--batch", BATCH)
        ours.drain_batches(2 * SLOTS * BATCH)
        result = self.note(label, ours.drain_batches(15_000 * self.options.secs))
        self.table.append([f"{label}, jobs/s", number(rate(result)), "", "", "", ""])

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
        for process in processes(self.ours.roots()).values():
            sample[process.role] += process.resident_mib
        self.memory_mib.append({"jobs": jobs, **sample})
        sizes = ", ".join(f"{role} {mib:.0f}" for role, mib in sample.items())
        print(f"    MiB after {jobs} jobs: {sizes}", flush=True)

    def report(self) -> None:
        costs = [["load", "jobs per log entry", *(f"{role}, CPU ms per job" for role in ROLES)]]
        for label, rounds in self.rounds.items():
            jobs, entries = sum(one.jobs for one in rounds), sum(one.entries for one in rounds)
            cpu_ms = [1000 * sum(one.cpu_s.get(role, 0) for one in rounds) for role in ROLES]
            if any(cpu_ms):
                cells = [jobs / entries if entries else 0, *(total / jobs for total in cpu_ms)]
                costs.append([label, *(number(cell) if cell else "" for cell in cells)])
        driver.print_table(costs)
        figures = {key: list(map(dataclasses.asdict, some)) for key, some in self.rounds.items()}
        driver.report(self.options, {**figures, "memory_mib": self.memory_mib}, self.table)


def main() -> None:
    parser = driver.arguments(__doc__, secs=3, rounds=3)
    add = parser.add_argument
    add("--parts", nargs="+", choices=PARTS, default=PARTS, help="what to measure (default: all)")
    add("--skip", nargs="+", choices=PARTS, default=(), help="parts to leave out")
    add("--peers", nargs="*", choices=PEERS, default=PEERS, help="besides Celery (default: all)")
    add("--baseline", type=pathlib.Path, help="a second bessemer binary to compare with")
    add("--peers-python", required=True, help="a Python with tests/bench/requirements.txt")
    add("--package-mb", type=positive, default=50, help="size of the large package")
    add("--jobs", type=positive, default=500_000, help="of the memory part")
    add("--waiting-jobs", type=positive, default=200_000, help="of the steady part")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a node setting, in TOML")
    options = parser.parse_args()
    if options.baseline and not shutil.which(options.baseline.absolute()):
        parser.error(f"--baseline: {options.baseline} is not an executable file")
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

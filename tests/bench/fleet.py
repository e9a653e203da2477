"""Many runners with sleeping tasks through a leader kill, beside a few.

Each case has three nodes of its own, without runners. Every runner starts on the leader, which is
the worst case both for the leader's load and for the failover. The script fails if a lease is lost
or a measurement could not be made, and never on a ratio.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

import driver
import testkit as clusters
from driver import positive
from loads import Project, create_project, resident_bytes

# The lease is 10 s, and a runner is declared lost 2 s after that.
LEASE_DECIDED_S = 15
# All runners share this machine's cores with the nodes, so tasks start in steps.
STARTING_MAX = 50
# Processes and threads of a sleeping task with its shim, and of a runner, with some margin.
THREADS_PER_TASK = 11
THREADS_PER_RUNNER = 30
TARGET = 2.0


class LeaseLost(Exception):
    """A runner or an attempt was lost although only a node was killed."""


@dataclasses.dataclass(frozen=True)
class Result:
    runners: int
    tasks: int
    # Of the leader. Idle is before any runner has joined.
    idle_cores: float
    idle_bytes: int
    start_cpu_s: float
    busy_cores: float
    busy_bytes: int
    # From the kill until every runner has renewed its lease.
    renewed_after_s: float


class Fleet:
    """A cluster, one project, and the runners that were started for it."""

    def __init__(self, cluster: clusters.Cluster) -> None:
        self.cluster = cluster
        self.project: Project = create_project(cluster, "fleet")
        self.runners: list[subprocess.Popen[bytes]] = []
        self.tasks: list[str] = []
        self.leader = int(cluster.wait_leader())
        others = [node["http"] for node in cluster.info["nodes"] if node["id"] != self.leader]
        # The leader is first. This script uses the last, which is never killed.
        self.urls: list[str] = [cluster.node(self.leader)["http"], *others]

    def call(self, method: str, path: str, body: object = None, key: str | None = None) -> Any:
        """Retries through an election, so a change must be idempotent or have a `key`."""

        def served() -> list[Any] | None:
            token = self.cluster.info["admin_token"]
            with contextlib.suppress(clusters.Unsent, clusters.Unknown):
                response = clusters.request(self.urls[-1], method, path, token, body, key)
                if response.status < 300:
                    return [response.body]
                if response.status < 500:
                    raise clusters.Failed(f"{method} {path}: {response}")
            return None

        return clusters.wait_until(f"{method} {path}", 60, served, 0.1)[0]

    def in_project(
        self, method: str, path: str, body: object = None, key: str | None = None
    ) -> Any:
        return self.call(method, f"/v1/projects/{self.project.id}{path}", body, key)

    def listed(self) -> list[dict[str, Any]]:
        for runner in self.runners:
            if runner.poll() is not None:
                raise clusters.Failed(f"a runner exited with {runner.returncode}")
        return list(self.call("GET", "/v1/runners")["runners"])

    def start_runners(self, count: int, slots: int) -> None:
        token = self.cluster.directory / "fleet.token"
        token.write_text(self.call("GET", "/v1/pools/default/token")["token"])
        for number in range(count):
            directory = self.cluster.directory / f"runner-{number}"
            flags = {"nodes": ",".join(self.urls), "token-file": token, "dir": directory}
            flags |= {"name": f"runner-{number}", "slots": slots}
            words = [f"--{flag}={value}" for flag, value in flags.items()]
            with open(directory.with_suffix(".log"), "ab") as log:
                runner = subprocess.Popen(
                    [self.cluster.binary, "runner", *words],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env=clusters.own_environment()
                    | clusters.UNISOLATED_ENV
                    | clusters.NO_DRAIN_ENV,
                    preexec_fn=clusters.die_with_parent,
                )
            self.runners.append(runner)

        def active() -> int:
            return sum(runner["state"] == "active" for runner in self.listed())

        clusters.wait_until("every runner joins", 120, lambda: active() == count, 0.5)

    def stop_runners(self) -> None:
        """A few at a time, so that each can remove its tasks' cgroups before its time is over."""
        for first in range(0, len(self.runners), 2):
            some = self.runners[first : first + 2]
            for runner in some:
                runner.terminate()
            for runner in some:
                try:
                    runner.wait(60)
                except subprocess.TimeoutExpired:
                    runner.kill()
                    runner.wait()

    def start_tasks(self, count: int) -> None:
        self.in_project("PUT", "/codes/sleep", {"command": "sleep 3000"})
        for first in range(0, count, STARTING_MAX):
            tasks = [{"code": "sleep"}] * min(STARTING_MAX, count - first)
            ids = self.in_project("POST", "/tasks", {"tasks": tasks}, f"submit-{first}")["ids"]
            self.tasks += ids
            for task in ids:
                self.wait_running(task)

    def wait_running(self, task: str) -> None:
        def has_started() -> bool:
            # A stale read costs the leader nothing.
            found = self.in_project("GET", f"/tasks/{task}?stale=true")
            if "ended_at_ms" in found:
                raise clusters.Failed(f"a task ended: {found}")
            return bool(found["state"] == "running")

        clusters.wait_until(f"task {task} runs", 120, has_started, 0.1)

    def check_leases(self) -> None:
        """Every task must still be in its first attempt, and every runner active."""
        tasks = [self.in_project("GET", f"/tasks/{task}") for task in self.tasks]
        lost = [task for task in tasks if task["state"] != "running" or len(task["attempts"]) != 1]
        absent = [runner["name"] for runner in self.listed() if runner["state"] != "active"]
        if lost or absent:
            raise LeaseLost(f"{len(lost)} tasks, such as {lost[:1]}; runners not active: {absent}")

    def kill_leader(self) -> float:
        """Returns the seconds until every runner has renewed its lease."""
        leader = self.cluster.wait_leader()
        if self.cluster.node(leader)["http"] == self.urls[-1]:
            self.urls.reverse()
        self.cluster.kill(leader)
        killed = time.monotonic()

        def have_renewed() -> bool:
            since_ms = (time.monotonic() - killed) * 1000
            return all(runner["last_contact_ms"] < since_ms for runner in self.listed())

        clusters.wait_until("every runner renews its lease", 60, have_renewed, 0.1)
        renewed_after_s = time.monotonic() - killed
        time.sleep(max(0.0, LEASE_DECIDED_S - renewed_after_s))
        return renewed_after_s


def cpu_s(pid: int) -> float:
    """Of all threads, in nanosecond steps: the small case takes only a few clock ticks."""
    process_clock = ~pid << 3 | 2  # as clock_getcpuclockid(3) computes it
    return time.clock_gettime(process_clock)


def cores(pid: int, secs: float) -> float:
    before, began = cpu_s(pid), time.monotonic()
    time.sleep(secs)
    return (cpu_s(pid) - before) / (time.monotonic() - began)


@contextlib.contextmanager
def new_fleet(binary: pathlib.Path, directory: pathlib.Path) -> Iterator[Fleet]:
    """The directory is kept after a failure, for its logs."""
    cluster = clusters.Cluster(binary, directory, fresh=True, restart=False)
    cluster.extra_environment = {"BESSEMER_RUNNER_SLOTS": "0"}
    with cluster:
        fleet = Fleet(cluster)
        try:
            yield fleet
        finally:
            fleet.stop_runners()
    cluster.remove()


def measure(options: argparse.Namespace, runners: int) -> Result:
    tasks = runners * options.slots
    print(f"    {runners} runners, {tasks} tasks", flush=True)
    with new_fleet(options.binary, options.dir / f"{runners}-runners") as fleet:
        pid = fleet.cluster.node(fleet.leader)["pid"]
        idle_cores, idle_bytes = cores(pid, options.secs / 2), resident_bytes(pid)
        fleet.start_runners(runners, options.slots)
        before = cpu_s(pid)
        fleet.start_tasks(tasks)
        start_cpu_s = cpu_s(pid) - before
        if fleet.cluster.wait_leader() != fleet.leader:
            print("    the leader changed during the start; moving it back", flush=True)
            leader = fleet.cluster.node(fleet.cluster.wait_leader())["http"]
            token = fleet.cluster.info["admin_token"]
            clusters.request(leader, "POST", "/v1/cluster/transfer", token, {"node": fleet.leader})
            clusters.wait_until("the transfer", 30, lambda: fleet.cluster.leader() == fleet.leader)
        busy_cores, busy_bytes = cores(pid, options.secs), resident_bytes(pid)
        if fleet.cluster.wait_leader() != fleet.leader:
            print("    the leader changed meanwhile, so its figures are too low", flush=True)
        renewed_after_s = fleet.kill_leader()
        fleet.check_leases()
        print(f"    no lease was lost; all were renewed {renewed_after_s:.1f} s after the kill")
    return Result(
        runners, tasks, idle_cores, idle_bytes, start_cpu_s, busy_cores, busy_bytes, renewed_after_s
    )


def figures(result: Result) -> dict[str, float]:
    """The leader's costs per task."""
    whole = {
        "CPU per running task, µs/s": result.busy_cores * 1e6,
        "the same above an idle leader": (result.busy_cores - result.idle_cores) * 1e6,
        "CPU per task start, µs": result.start_cpu_s * 1e6,
        "memory per running task, KiB": result.busy_bytes / 1024,
        "the same above an idle leader, KiB": (result.busy_bytes - result.idle_bytes) / 1024,
    }
    return {name: value / result.tasks for name, value in whole.items()}


def table(small: Result, large: Result) -> driver.Table:
    names = [f"{result.runners} runners, {result.tasks:,} tasks" for result in (small, large)]
    rows = [["leader", *names, "ratio", "target"]]
    for (name, base), value in zip(figures(small).items(), figures(large).values(), strict=True):
        ratio = f"{value / base:.2f}x" if base > 0 else "not measurable"
        rows.append([name, f"{base:,.1f}", f"{value:,.1f}", ratio, f"at most {TARGET:.0f}x"])
    renewed = [f"{result.renewed_after_s:.1f}" for result in (small, large)]
    label = "seconds from its kill until all leases are renewed"
    rows.append([label, *renewed, "", "no lease lost"])
    return rows


def check_process_limit(runners: int, slots: int) -> None:
    needed = runners * (THREADS_PER_RUNNER + slots * THREADS_PER_TASK)
    for name in "pid_max", "threads-max":
        limit = int(pathlib.Path("/proc/sys/kernel", name).read_text())
        if needed > limit:
            sys.exit(f"this needs about {needed} threads, and kernel.{name} is {limit}; raise it")


def main() -> None:
    parser = driver.arguments(__doc__, secs=10)
    parser.add_argument("--runners", type=positive, default=50, help="of the large case")
    parser.add_argument("--small-runners", type=positive, default=5)
    parser.add_argument("--slots", type=positive, default=40, help="tasks on each runner")
    options = parser.parse_args()
    check_process_limit(max(options.runners, options.small_runners), options.slots)
    try:
        small, large = measure(options, options.small_runners), measure(options, options.runners)
    except LeaseLost as lost:
        sys.exit(f"leases were lost: {lost}\nthe logs are in {options.dir}")
    except (clusters.Failed, OSError) as failure:
        sys.exit(f"could not measure: {failure}\nthe logs are in {options.dir}")
    cases = {"small": dataclasses.asdict(small), "large": dataclasses.asdict(large)}
    driver.report(options, cases, table(small, large))


if __name__ == "__main__":
    driver.run(main)

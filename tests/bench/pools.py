"""How soon a project's tasks begin in slots of its own, while another project floods the cluster and a node dies.

Three nodes, and machines that serve one pool alone, of which the project has reserved some slots. Its tasks come one by
one: first alone, then beside the flood, which wants every slot there is, and then once more while the leader is killed,
and with it a machine of the pool. With `--containers` each of these machines has an engine, and runs all in containers.
Figures are medians of `--rounds`, each on a new cluster.
"""

import contextlib
import json
import os
import pathlib
import re
import statistics
import subprocess
import time
import types

import bench
import testkit as clusters
import driver
from testkit import engine as containers
import remote
import starts
import workers
from testkit import skips

MACHINES = 4  # with two slots each
RESERVED = 4
FLOOD = 10_000
# Tasks that begin in each pool in a second. With fewer the flood stands still, and is in nobody's way.
FLOOD_PER_S_MIN = 0.5
START_WITHIN_MS = 250
# Between tasks. Any sooner, new containers would wait for the engine though nothing else runs; and beside those that are used
# again the nodes would leave the flood's engines no time.
PAUSE_S = {"fresh": 0.4, "reuse": 0.03, None: 0}
CPU_GROUPS = pathlib.Path("/sys/fs/cgroup/cpu")
LOW = CPU_GROUPS / "bessemer-flood"
CORES = sorted(os.sched_getaffinity(0))
PARTS = ["idle", "flooded", "killed"]


class Client:
    """One project's. Asks any node that answers."""

    def __init__(self, cluster, project, token):
        self.cluster, self.path, self.token = cluster, f"/v1/projects/{project}", token

    def ask(self, method, path, body=None, key=None):
        deadline = time.monotonic() + 30
        while True:
            for url in self.cluster.urls:
                try:
                    answer = clusters.request(url, method, self.path + path, self.token, body, key, 5.0)
                    if answer.status < 300:
                        return answer.body
                    if answer.status < 500:
                        raise clusters.Failed(f"{method} {path}: {answer}")
                except (clusters.Unsent, clusters.Unknown):
                    pass
            if time.monotonic() > deadline:
                raise clusters.Failed(f"{method} {path}: nobody answers")

    def begun(self, number):
        """How many ms after it was submitted a task has begun."""
        sent = time.time_ns()
        task = {"code": "date", "pool": "own"}
        found = self.ask("POST", "/tasks", {"tasks": [task]}, key=f"date-{sent}-{number}")["ids"][0]
        ended = lambda: self.ask("GET", f"/tasks/{found}?wait_ms=5000")["state"] == "complete"  # noqa: E731
        clusters.wait_until("it has ended", 60, ended, 0.001)
        # Such a log is a number in JSON, too.
        ms = (int(self.ask("GET", f"/tasks/{found}/log")) - sent) / 1e6
        if ms > START_WITHIN_MS:
            print(f"    task {number} began after {ms:.0f} ms: {self.ask('GET', f'/tasks/{found}')['attempts']}", flush=True)
        return ms


def can_give_way():
    """Only version 1 of control groups is asked."""
    return os.access(CPU_GROUPS / "cpu.idle", os.W_OK)


def make_low():
    """Makes the group that takes no processor that anybody else wants, where that is possible."""
    if can_give_way():
        LOW.mkdir(exist_ok=True)
        # With the least share alone it would still run to the end of its time slice when another one wakes.
        (LOW / "cpu.idle").write_text("1")


@contextlib.contextmanager
def giving_way():
    """What is started meanwhile is in that group, if there is one."""
    if not LOW.exists():
        yield
        return
    own = re.search(r"[:,]cpu(?:,\w+)*:/(.*)", pathlib.Path("/proc/self/cgroup").read_text())[1]
    (LOW / "cgroup.procs").write_text("0")
    try:
        yield
    finally:
        (CPU_GROUPS / own / "cgroup.procs").write_text("0")


def is_of_flood(number):
    """Whether that machine has no reserved slots."""
    return 2 * number >= RESERVED


def halves():
    """The cores of the machines with reserved slots, and those of all else: the nodes, their client, and the flood."""
    return CORES[:max(1, len(CORES) // 2)], CORES[len(CORES) // 2:]


@contextlib.contextmanager
def on_machine(number):
    """What is started meanwhile runs as on that machine. One with reserved slots shares no core with a node; the others
    have to, and give way."""
    reserved, others = halves()
    os.sched_setaffinity(0, others if is_of_flood(number) else reserved)
    try:
        with giving_way() if is_of_flood(number) else contextlib.nullcontext():
            yield
    finally:
        os.sched_setaffinity(0, others)


def percentiles(times):
    times = sorted(times)
    return {"p50_ms": round(times[len(times) // 2], 1), "p99_ms": round(times[len(times) * 99 // 100], 1),
            "max_ms": round(times[-1], 1)}


def measure(options, cluster, engines):
    folder = options.dir.absolute() / "machines"
    folder.mkdir()
    scene = types.SimpleNamespace(folder=folder, cluster=cluster, token=folder / "token")
    admin = cluster.info["admin_token"]

    def run(*words):
        env = {**clusters.own_environment(), "BESSEMER_DIR": str(cluster.directory)}
        done = subprocess.run([cluster.binary, *words], env=env, capture_output=True, text=True, timeout=60)
        if done.returncode:
            raise clusters.Failed(f"{words}: {done.stderr}")
        return done.stdout.strip()

    scene.token.write_text(run("pool", "token", "own", "--token", admin))
    words = [["--pools", "own"] for _ in range(MACHINES)]
    for engine, its in zip(engines, words):
        engine.docker("import", "--change", "ENV PATH=/bin", "-", starts.IMAGE, input=containers.image(date="date", sh="dash"))
        its += ["--container-engine", str(engine.socket), "--container-images", f"={starts.IMAGE}"]
    machines = []
    for number, its in enumerate(words):
        with on_machine(number):
            machines.append(remote.Runner(scene, f"machine-{number}", words=its))
    reuse = ["--reuse"] if options.containers == "reuse" else []
    own = cluster.info["project_id"]
    pools = lambda: {pool["name"]: pool for pool in json.loads(run("pool", "list", "--json"))["pools"]}  # noqa: E731
    clusters.wait_until("all machines are there", 30, lambda: pools().get("own", {}).get("slots") == 2 * MACHINES)
    run("pool", "set", "own", "--reserve", f"{own}={RESERVED}", "--start-within-ms", str(START_WITHIN_MS), "--token", admin)
    other = run("project", "create", "flood", "--token", admin)
    token = run("token", "create", "--project", other, "--role", "member", "--token", admin)
    run("code", "upload", "date", "--command", "date +%s%N", *reuse)
    # All on this machine: such that end together would take its processors together.
    run("code", "upload", "nap", "--command", "sleep 1.$(date +%N)", "--project", other, "--token", token, *reuse)
    client, flood = Client(cluster, own, cluster.info["token"]), Client(cluster, other, token)

    def one_by_one():
        times, stolen_s = [], bench.stolen_s()
        for number in range(options.tasks):
            time.sleep(PAUSE_S[options.containers])
            times.append(client.begun(number))
        return {**percentiles(times), "stolen_s": round(bench.stolen_s() - stolen_s, 1)}

    def beside_flood(before_all=lambda: None):
        before, began = pools(), time.monotonic()
        before_all()
        figures, after = one_by_one(), pools()
        per_s = {name: round((before[name]["waiting"] - after[name]["waiting"]) / (time.monotonic() - began), 1) for name in after}
        if any(after[name]["waiting"] < 100 or per_s[name] < FLOOD_PER_S_MIN for name in after):
            raise clusters.Failed(f"the flood has run off, or stood still: {per_s} a second, {after}")
        return {**figures, "flood_per_s": per_s}

    def kill():
        cluster.kill(cluster.leader())
        machines[0].process.kill()

    client.begun("first")
    time.sleep(1)
    idle = one_by_one()
    for part in range(FLOOD // 100):
        tasks = [{"code": "nap", "pool": "own" if part % 2 else "default"}] * 100
        flood.ask("POST", "/tasks", {"tasks": tasks}, key=f"flood-{part}")
    time.sleep(1)
    flooded, killed = beside_flood(), beside_flood(kill)
    pool = pools()["own"]
    for machine in machines[1:]:
        machine.process.terminate()
    for machine in machines:
        machine.process.wait(20)
    # Nobody else removes those of the one that was killed.
    for group in workers.groups(folder):
        for inner in sorted(group.glob("**/"), reverse=True):
            with contextlib.suppress(OSError):
                inner.rmdir()
    return {"idle": idle, "flooded": flooded, "killed": killed, "late": pool["late"], "punctual": pool["punctual"]}


def one_round(options):
    containers.emptied(options.dir)
    os.sched_setaffinity(0, halves()[1])
    with contextlib.ExitStack() as stack:
        engines = []
        for number in range(MACHINES if options.containers else 0):
            # Its containers are no children of the engine, and would not give way with it.
            group = f"/{LOW.name}" if is_of_flood(number) and LOW.exists() else ""
            with on_machine(number):
                engines.append(stack.enter_context(containers.Engine(options.dir, group=group)))
        cluster = clusters.Cluster(options.binary, options.dir / "cluster", fresh=True)
        figures = measure(options, stack.enter_context(cluster), engines)
    print(f"    {figures}", flush=True)
    return figures


def summary(options, rounds):
    def of(part):
        medians = {name: round(statistics.median(one[part][name] for one in rounds), 1) for name in ("p50_ms", "p99_ms")}
        return {**medians, "max_ms": max(one[part]["max_ms"] for one in rounds),
                **{name: [one[part][name] for one in rounds] for name in ("stolen_s", "flood_per_s") if name in rounds[0][part]},
                "times": [round(one[part]["p99_ms"] / one["idle"]["p99_ms"], 2) for one in rounds]}

    counts = {name: sum(one[name] for one in rounds) for name in ("late", "punctual")}
    return {**{part: of(part) for part in PARTS}, "tasks": options.tasks, "start_within_ms": START_WITHIN_MS, **counts,
            "machines_give_way": can_give_way()}


def main():
    parser = driver.arguments(__doc__, rounds=3)
    parser.add_argument("--tasks", type=int, default=400, help="in each of the three parts")
    parser.add_argument("--containers", choices=["fresh", "reuse"])
    options = parser.parse_args()
    if options.containers and containers.missing():
        skips.stop("pools with containers", containers.missing())
    try:
        make_low()
        rounds = [one_round(options) for _ in range(options.rounds)]
    finally:
        for tree in CPU_GROUPS.parent.iterdir():
            with contextlib.suppress(OSError):
                (tree / LOW.name).rmdir()
    driver.report(options, summary(options, rounds))


if __name__ == "__main__":
    driver.run(main)

"""What sick nodes, many queues and a short log cost a load.

Three real nodes; the load is `bessemer bench queue`. What is compared runs in turns, `--rounds` times, and
the median of the ratios counts: the machine is shared. Exit status: 0 valid, 1 a node ended by itself,
2 the harness itself failed. What is measured is reported, never judged.

It measures an idle cluster, the latency at half of the maximum load, the throughput with a paused
or slow follower, the cost of 100,000 queues and 1,000,000 ordering keys, and the restart of a
leader whose Raft log is full. A slow follower leaves its CPU to the other nodes on the same
machine, which can hide a loss of throughput that three machines would show.
"""

import asyncio
import collections
import contextlib
import itertools
import json
import os
import random
import signal
import statistics
import subprocess
import sys
import threading
import time

import harness
import testkit as clusters
import driver
from stage import Stage

import bench

# A slow node runs for a tenth of the time.
SLOW_STOPPED_S, SLOW_RUNS_S = 0.09, 0.01
USUAL = {"clients": 64, "queues": 8}
# For a rate that is given. A client sends one request after the other: so few as have the cluster do its most would be busy most
# of the time, and a post would wait for its own client.
PACED = {**USUAL, "clients": 256}
LARGE = {"clients": 16, "batch": 100, "queues": 4}
WARMUP_S = 1
# For so long before, a load that is kept going has the cluster to itself.
HEAD_START_S = 3
KEYS_A_POST = 1000
FEW_NAMES = 100
NAMED_CYCLES = 3000
LOG_MIB_MAX = 256
# Of a log that counts as full: it is cut as soon as it is.
LOG_MIB_MISSING = 8
# A follower that stood still may need all of a long backlog anew.
SNAPSHOT_S_MAX = 600
SHORT_LOG = {"BESSEMER_LOG_BYTES_MAX": str(64 << 20), "BESSEMER_LOG_SEGMENT_BYTES": str(16 << 20)}


class Strain:
    """A cluster, and loads on it."""

    def __init__(self, cluster, options):
        self.cluster = cluster
        self.options = options
        self.own = (cluster.info["project_id"], cluster.info["token"])

    def command(self, project, urls, load):
        words = [self.options.binary, "bench", "queue", "--json"]
        load = {"warmup-secs": WARMUP_S, **load}
        words += ["--project", project[0], "--token", project[1]]
        words += [word for url in urls for word in ("--url", url)]
        words += [word for name, value in load.items() for word in (f"--{name}", value) if word is not None]
        return [str(word) for word in words]

    def bench(self, load, project=None, urls=None, may_fail=False):
        """Runs `load` to its end; gives what it reports. Requests that fail have no time: so none may, unless that is told."""
        load = {"secs": self.options.secs, **load}
        result = bench.run(self.command(project or self.own, urls or self.cluster.urls, load), load["secs"] + 90)
        if errors(result) and not may_fail:
            raise clusters.Failed(f"requests of {load} have failed: {result['errors']}")
        return result

    @contextlib.contextmanager
    def beside(self, load, project, urls=None):
        """Keeps `load` of that project going."""
        words = self.command(project, urls or self.cluster.urls, {**load, "secs": 600})
        process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                                   env=clusters.own_environment(),
                                   preexec_fn=clusters.die_with_parent)
        try:
            time.sleep(HEAD_START_S)
            yield
            if process.poll() is not None:
                raise clusters.Failed(f"the load {load} has ended too soon")
        finally:
            process.terminate()
            process.wait(30)

    def project(self, name):
        """Makes a project; gives its id and a token."""
        ask, admin = clusters.request, self.cluster.info["admin_token"]
        made = ask(self.cluster.urls[0], "POST", "/v1/projects", admin, {"name": name})
        path = f"/v1/projects/{made.body['id']}/tokens"
        token = ask(self.cluster.urls[0], "POST", path, admin, {"role": "owner"})
        return made.body["id"], token.body["token"]

    def pids(self):
        return [node["pid"] for node in self.cluster.reload()["nodes"]]


def errors(result):
    return sum(result["errors"].values())


def p99(result, step="post"):
    return result["steps"][step]["p99_ms"]


def median(numbers):
    return round(statistics.median(numbers), 3)


# ---- what is measured ---------------------------------------------------------------------


def idle(strain):
    """Processor and memory of nodes that nobody asks anything."""
    time.sleep(10)
    return {"core_share": round(bench.busiest(strain.cluster, 30), 4),
            "memory_mib": max(harness.memory_mib(strain.cluster))}


def half_load(strain):
    """Times of posts at half of what the cluster can do."""
    rounds = []
    for _ in range(strain.options.rounds):
        full = strain.bench(USUAL)["messages_per_s"]
        rounds.append((full, strain.bench({**PACED, "rate": int(full / 2)})))
    return {"full_per_s": median([full for full, _ in rounds]),
            "half_per_s": median([half["messages_per_s"] for _, half in rounds]),
            "post_p50_ms": median([half["steps"]["post"]["p50_ms"] for _, half in rounds]),
            "post_p99_ms": median([p99(half) for _, half in rounds])}


@contextlib.contextmanager
def slowed(pid):
    """The process stands still for most of the time."""
    ending = threading.Event()

    def run():
        while not ending.is_set():
            os.kill(pid, signal.SIGSTOP)
            time.sleep(SLOW_STOPPED_S)
            os.kill(pid, signal.SIGCONT)
            ending.wait(SLOW_RUNS_S)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ending.set()
        thread.join()


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def one_follower(cluster, leader):
    """A follower, and where the other nodes are."""
    one = next(node for node in cluster.reload()["nodes"] if node["id"] != leader)
    return one, [url for url in cluster.urls if url != one["http"]]


def sick_follower(strain):
    """Throughput through the two others, as a share of what it is when all are well. They also get the processor time that it leaves."""
    shares = {"stopped": [], "slow": []}
    for _ in range(strain.options.rounds):
        sick, urls = one_follower(strain.cluster, harness.healthy(strain.cluster))
        well = strain.bench(USUAL, urls=urls)["messages_per_s"]
        for name, make in [("stopped", stopped), ("slow", slowed)]:
            with make(sick["pid"]):
                shares[name].append(strain.bench(USUAL, urls=urls)["messages_per_s"] / well)
            harness.healthy(strain.cluster)
    return {name: median(some) for name, some in shares.items()}


def one_client(strain):
    """Post times of a single client, at the leader and at a follower."""
    times = {"leader": [], "follower": []}
    for _ in range(strain.options.rounds):
        leader = strain.cluster.node(harness.healthy(strain.cluster))["http"]
        for name, url in [("leader", leader), ("follower", next(url for url in strain.cluster.urls if url != leader))]:
            times[name].append(strain.bench({"clients": 1, "secs": 2}, urls=[url])["steps"]["post"]["p50_ms"])
    return {f"{name}_p50_ms": median(some) for name, some in times.items()}


def many_names(strain):
    """Times of requests where a project has many queues and many ordering keys, and on a second cluster where it has few: a
    message here, a message there, so that both have the same machine."""
    options = strain.options
    with clusters.Cluster(options.binary, f"{options.dir}-few", fresh=True) as cluster:
        harness.healthy(cluster)
        sides = [(Strain(cluster, options), FEW_NAMES, FEW_NAMES), (strain, options.queues, options.keys)]
        figures = asyncio.run(names_in_turns(sides))
    return {**figures, "queues": options.queues, "keys": options.keys, "memory_mib": max(harness.memory_mib(strain.cluster))}


async def names_in_turns(sides):
    crowds = [await crowd(*side) for side in sides]
    for strain, _, _ in sides:
        bench.calm(strain.cluster, 2)
    others = [Stage(strain.cluster, None) for strain, _, _ in sides]
    rounds = collections.defaultdict(list)
    for first in range(0, sides[0][0].options.rounds * NAMED_CYCLES, NAMED_CYCLES):
        times = collections.defaultdict(lambda: ([], []))
        for number in range(first, first + NAMED_CYCLES):
            for side in (number % 2, 1 - number % 2):
                times["project"][side].extend(await cycle(others[side], "other", number))
                times["queues"][side].extend(await cycle(crowds[side], f"crowd-{random.randrange(sides[side][1])}", number))
                times["keys"][side].extend(await cycle(crowds[side], "keys", number, key=f"new-{number}"))
        for name, both in times.items():
            rounds[name].append([statistics.quantiles(one, n=100)[-1] for one in both])
    for stage in crowds + others:
        for client in stage.clients:
            client.close()
    return {**{f"{name}_p99_ms": [median(side) for side in zip(*some)] for name, some in rounds.items()},
            **{f"{name}_times": median([many / few for few, many in some]) for name, some in rounds.items()}}


async def cycle(stage, queue, number, key=None):
    """How many ms a post, a reserve and an ack have taken."""
    node, at = number % len(stage.clients), [time.perf_counter()]
    await stage.post(queue, ["x" * 1024], node, key)
    at.append(time.perf_counter())
    [message] = await stage.reserve(queue, 1, node)
    at.append(time.perf_counter())
    await stage.ack(queue, [message], node)
    at.append(time.perf_counter())
    return [1000 * (later - sooner) for sooner, later in itertools.pairwise(at)]


async def crowd(strain, queues, keys):
    """A project with queues by name alone, and one with as many ordering keys as messages. Before all those one key is
    parked: its first message is held, and more wait behind that."""
    project, info = strain.project("crowd"), strain.cluster.info
    quota = {"queues_max": queues + 10, "messages_max": keys + 10 * KEYS_A_POST}
    clusters.request(strain.cluster.urls[0], "PATCH", f"/v1/projects/{project[0]}", info["admin_token"], {"quota": quota})
    stage = Stage(strain.cluster, None, project)
    names, starts = iter(range(queues)), iter(range(0, keys, KEYS_A_POST))

    async def work(client):
        for number in names:
            await stage.clients[client].sure("PUT", stage.queue(f"crowd-{number}"), {})
        for start in starts:
            messages = [{"body": "", "ordering_key": str(key)} for key in range(start, min(start + KEYS_A_POST, keys))]
            await stage.clients[client].sure("POST", stage.queue("keys", "/messages"), {"messages": messages})

    await stage.post("keys", [""] * KEYS_A_POST, key="parked")
    await stage.reserve("keys", 1)
    await stage.by_all(work)
    return stage


def full_log(strain):
    """The start of a leader whose log is as full as it gets: it has kept it for a follower that stood still. And the most
    that memtables and the cache of entries took together meanwhile."""
    cluster, rounds, in_memory = strain.cluster, [], []

    def is_full(node):
        url = cluster.node(node)["metrics"]
        in_memory.append(harness.in_memory_mib(url))
        return harness.metrics(url)["bessemer_log_held_bytes"] > (LOG_MIB_MAX - LOG_MIB_MISSING) << 20

    for _ in range(strain.options.rounds):
        leader = harness.healthy(cluster)
        sick, urls = one_follower(cluster, leader)
        with stopped(sick["pid"]), strain.beside(LARGE, strain.own, urls):
            clusters.wait_until("the log is full", 120, lambda: is_full(leader), 0.05)
            cluster.kill(leader)
            began, held = time.monotonic(), harness.disk_mib(cluster, "log")[leader - 1]
        cluster.wait_node(leader)
        rounds.append((time.monotonic() - began, held))
        cluster.wait_node(sick["id"], SNAPSHOT_S_MAX)
    return {"start_s": median([took for took, _ in rounds]), "start_s_max": round(max(rounds)[0], 3),
            "log_mib": min(held for _, held in rounds), "log_mib_max": max(held for _, held in rounds),
            "in_memory_mib": max(in_memory)}


def short_log(strain):
    """A log that is always full: snapshots and purges without end, with the most bytes and with the most entries that this
    machine can do, and a follower that falls behind. No node may end (openraft 2116)."""
    def metric(name, nodes=None):
        return [harness.metrics(node["metrics"])[f"bessemer_{name}"] for node in nodes or strain.cluster.info["nodes"]]

    before, secs = strain.pids(), 4 * strain.options.secs
    large = strain.bench({**LARGE, "secs": secs}, may_fail=True)
    index, began = max(metric("applied_index")), time.monotonic()
    small = strain.bench({**USUAL, "secs": secs}, may_fail=True)
    entries_per_s = (max(metric("applied_index")) - index) / (time.monotonic() - began)
    sick, urls = one_follower(strain.cluster, harness.healthy(strain.cluster))
    with strain.beside(LARGE, strain.own, urls):
        for times in range(strain.options.rounds):
            with stopped(sick["pid"]):
                well = [node for node in strain.cluster.info["nodes"] if node["id"] != sick["id"]]
                time.sleep(1)
                missed = max(metric("applied_index", well))
                clusters.wait_until("what it needs is purged", 90, lambda: min(metric("purged_index", well)) > missed)
            clusters.wait_recovered("it has a snapshot", 60, lambda: sum(metric("snapshots_installed_total")) > times)
            clusters.wait_recovered("it has caught up", 60, lambda: min(metric("applied_index")) > max(metric("snapshot_index")))
            time.sleep(2)
    return {"messages_per_s": large["messages_per_s"], "entries_per_s": int(entries_per_s),
            "errors": errors(large) + errors(small),
            "purged": int(min(metric("purged_index"))), "installed": int(sum(metric("snapshots_installed_total"))),
            "ended": sum(old != new for old, new in zip(before, strain.pids()))}


# ---- the run ------------------------------------------------------------------------------

USUAL_LOG = [idle, one_client, half_load, sick_follower, many_names, full_log]


def run(options):
    """Each part on a fresh cluster: none finds what another left."""
    figures = {}
    parts = [(part, {}) for part in USUAL_LOG] + [(short_log, SHORT_LOG)]
    for part, environment in parts:
        if options.only and part.__name__ not in options.only:
            continue
        cluster = clusters.Cluster(options.binary, options.dir, fresh=True)
        cluster.extra_environment = environment
        with cluster:
            harness.healthy(cluster)
            # Parts of several runs lie in one file.
            figures[part.__name__] = {**part(Strain(cluster, options)), "day": time.strftime("%Y-%m-%d"), "machine": driver.machine()}
        print(f"    {part.__name__}: {figures[part.__name__]}", flush=True)
    return figures


def main():
    parser = driver.arguments(__doc__, secs=8, rounds=5)
    parser.add_argument("--only", nargs="*", help="these parts alone")
    parser.add_argument("--queues", type=int, default=100_000)
    parser.add_argument("--keys", type=int, default=1_000_000)
    options = parser.parse_args()
    bench.share_machine()
    figures = run(options)
    path = options.result
    known = json.loads(path.read_text()) if options.only and path and path.exists() else {}
    driver.report(options, {**known, **figures})
    sys.exit(1 if figures.get("short_log", {}).get("ended") else 0)


if __name__ == "__main__":
    driver.run(main)

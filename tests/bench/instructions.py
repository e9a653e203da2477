"""User-space instructions per message, summed over three nodes, relative to a release.

Callgrind counts them, because most virtual machines have no hardware counters. Start-up and the
load generator are excluded; creating the queues and connections is not. The count still depends on
timing, through batching and timers, so the table also shows the messages per log sync.
With --symbols, `callgrind_annotate` can read the profile of each load's last round.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import json
import pathlib
import re
import shutil
import statistics
import uuid

import bench
import driver
import loads
import testkit as clusters
from testkit.node import Node

CALLGRIND = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--quiet"]
LAUNCHER = pathlib.Path(__file__).with_name("proc_auxv.c")
TIMEOUT_S = 180
ATTEMPTS = 3
# Longer timers for the slowed nodes. Every release must know these keys.
SETTINGS = {
    "heartbeat_ms": 1000,
    "election_ms_min": 8000,
    "election_ms_max": 10_000,
    "request_wait_ms_max": 60_000,
    "runner_slots": 0,
}


class Disturbed(clusters.Failed):
    """Requests failed or the leader changed, so the count includes other work."""


def control(nodes: list[Node], *words: str) -> None:
    """Sends a monitor command to the Callgrind of each node."""

    def send(node: Node) -> None:
        assert node.process is not None
        prefix = f"--vgdb-prefix={node.directory}/vgdb"
        clusters.execute("vgdb", prefix, f"--pid={node.process.pid}", *words)

    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as threads:
        list(threads.map(send, nodes))


def take_profile(node: Node, label: str) -> int:
    """Names the node's new dump after `label`, and returns its instruction count."""
    [dump] = node.directory.glob("callgrind.out.*")
    path = dump.replace(node.directory / (re.sub(r"\W+", "-", label.lower()) + ".callgrind"))
    totals = re.search(rb"^totals: ([1-9]\d*)$", path.read_bytes(), re.MULTILINE)
    if not totals:
        raise clusters.Failed(f"{path} has no instruction count")
    return int(totals[1])


def run_load(cluster: clusters.Cluster, project: loads.Project, load: str, secs: int) -> None:
    words = f"bench queue --json --keep {load} --secs {secs} --warmup-secs 0".split()
    words += ["--patience-ms", str(SETTINGS["request_wait_ms_max"])]
    command = loads.command(cluster, project, *words)
    done = clusters.execute(*command, status=None, timeout=secs + TIMEOUT_S)
    # The exit status is ignored: it is 1 if all cycles end after `secs`, but those count here.
    if not done.stdout or any(json.loads(done.stdout)["errors"].values()):
        raise Disturbed(f"requests failed under {load}: {done.stdout}{done.stderr}")


def count_messages(cluster: clusters.Cluster, project: loads.Project) -> float:
    """The mean of posts and acks, because a gRPC client may abandon its last batch."""
    path = f"/3/projects/{project.id}/queues"
    names = [queue["name"] for queue in cluster.api("GET", path, token=project.token)["queues"]]
    queues = [cluster.api("GET", f"{path}/{name}", token=project.token)["queue"] for name in names]
    messages = sum(float(queue["total_messages"] - queue["size"] / 2) for queue in queues)
    if not messages:
        raise clusters.Failed("no message was posted; increase --secs")
    return messages


def measure_load(cluster: clusters.ConfiguredCluster, label: str, secs: int) -> dict[str, float]:
    def syncs() -> float:
        return float(statistics.mean(node.metric(bench.SYNCS) for node in cluster.nodes))

    def term() -> float:
        return float(cluster.nodes[0].metric("bessemer_raft_term"))

    project = loads.create_project(cluster, uuid.uuid4().hex)
    term_before, syncs_before = term(), syncs()
    control(cluster.nodes, "zero")
    run_load(cluster, project, loads.LOADS[label], secs)
    control(cluster.nodes, "dump")
    instructions = sum(take_profile(node, label) for node in cluster.nodes)
    if term() != term_before:
        raise Disturbed(f"the leader changed during {label}; the machine is too busy")
    messages = count_messages(cluster, project)
    return {
        "instructions": instructions / messages,
        "messages": messages,
        "messages per sync": messages / (syncs() - syncs_before),
    }


def measure_stable(cluster: clusters.ConfiguredCluster, label: str, secs: int) -> dict[str, float]:
    """A stall can look like clock skew to the leader, which then transfers its leadership."""
    for _ in range(ATTEMPTS - 1):
        try:
            return measure_load(cluster, label, secs)
        except Disturbed as reason:
            print(f"    discarded: {reason}", flush=True)
    return measure_load(cluster, label, secs)


def measure(side: str, binary: pathlib.Path, options: argparse.Namespace) -> driver.Figures:
    if not options.symbols:
        stripped = options.dir / f"bessemer-{side}"
        clusters.execute("strip", "-o", stripped, binary)
        binary = stripped
    cluster = clusters.ConfiguredCluster(binary, options.dir / side, **SETTINGS)
    for node in cluster.nodes:
        output = f"--callgrind-out-file={node.directory}/callgrind.out"
        prefix = f"--vgdb-prefix={node.directory}/vgdb"
        node.program = [options.dir / LAUNCHER.stem, *CALLGRIND, output, prefix, cluster.binary]
        node.environment = {}
    figures: driver.Figures = collections.defaultdict(list)
    try:
        cluster.start()
        control(cluster.nodes, "instrumentation", "on")
        project = loads.create_project(cluster, "warm-up")
        # Valgrind translates code when it first runs, which would stall the first round.
        for load in loads.LOADS.values():
            with contextlib.suppress(Disturbed):
                run_load(cluster, project, load, 2)
        for label in list(loads.LOADS) * options.rounds:
            measured = measure_stable(cluster, label, options.secs)
            for name, value in measured.items():
                figures[f"{label}, {name}"].append(value)
            cells = (f"{value:,.0f} {name}" for name, value in measured.items())
            print(f"    {side}, {label}: {', '.join(cells)}", flush=True)
    finally:
        cluster.stop()
    for node in cluster.nodes:
        shutil.rmtree(node.config["data_dir"])
    return figures


def table(old: driver.Figures, new: driver.Figures) -> driver.Table:
    def medians(key: str) -> list[str]:
        return [f"{statistics.median(side[key]):,.0f}" for side in (old, new)]

    rows = [["instructions per message", "released", "current", "ratio", "messages per sync"]]
    for label in loads.LOADS:
        key, batching = f"{label}, instructions", medians(f"{label}, messages per sync")
        rows.append([label, *medians(key), driver.ratio(new[key], old[key]), " / ".join(batching)])
    return rows


def main() -> None:
    parser = driver.arguments(__doc__, secs=10, rounds=3)
    parser.add_argument("--released", required=True, type=pathlib.Path, help="the base binary")
    parser.add_argument("--symbols", action="store_true", help="name functions; slower to start")
    options = parser.parse_args()
    options.dir = options.dir.absolute()
    # Empties the directory of an earlier run, and refuses one that has other contents.
    clusters.Cluster(options.binary, options.dir, fresh=True).claim()
    clusters.execute("cc", "-o", options.dir / LAUNCHER.stem, LAUNCHER)
    bench.share_machine()
    old = measure("released", options.released, options)
    new = measure("current", options.binary, options)
    driver.report(options, {"released": old, "current": new}, table(old, new))
    if options.symbols:
        print(f"profiles: {options.dir}/*/node-*/*.callgrind")


if __name__ == "__main__":
    driver.run(main)

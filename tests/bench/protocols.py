"""Throughput of the SQS and beanstalkd protocols, in one run: part of `./dev compare`.

SQS is compared with `/3` on the same three nodes. The beanstalkd protocol on those nodes is
compared with one `beanstalkd -f0`, which syncs every write. The script fails only if a measurement
could not be made. To run it alone, with `beanstalkd` on the PATH:

    PYTHONPATH=tests python3 tests/bench/protocols.py --binary BINARY --dir DIR
"""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator

import bench
import cluster as clusters
from release import Project, new_cluster, positive, ratio, run_load

LOAD = "--clients 64 --queues 8"
# The measured side, its base, and the target of their ratio.
PAIRS = [("SQS", "/3", 0.75), ("beanstalkd protocol", "beanstalkd -f0", 2.0)]


@contextlib.contextmanager
def beanstalkd(directory: pathlib.Path) -> Iterator[str]:
    """Yields the address of a beanstalkd whose binlog is in `directory`."""
    if not shutil.which("beanstalkd"):
        raise clusters.Failed("beanstalkd is not on the PATH")
    port = clusters.free_ports(1)

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with tempfile.TemporaryDirectory(dir=directory) as binlog:
        command = ["beanstalkd", "-l", "127.0.0.1", "-p", str(port), "-b", binlog, "-f0"]
        with subprocess.Popen(command, preexec_fn=clusters.die_with_parent) as server:
            try:
                clusters.wait_until("beanstalkd listens", 10, listens)
                yield f"127.0.0.1:{port}"
            finally:
                server.kill()


def measure(options: argparse.Namespace) -> dict[str, list[float]]:
    """Messages per second of each side, in each round."""
    with (
        new_cluster(options.binary, options.dir / "protocols") as cluster,
        beanstalkd(options.dir) as single,
    ):
        project = Project(cluster.info["project_id"], cluster.info["token"])
        os.environ["AWS_ACCESS_KEY_ID"] = cluster.info["sqs"]["access_key_id"]
        os.environ["AWS_SECRET_ACCESS_KEY"] = cluster.info["sqs"]["secret_access_key"]
        nodes = ",".join(node["beanstalkd"] for node in cluster.info["nodes"])
        sides = {
            "/3": "",
            "SQS": "--sqs",
            "beanstalkd protocol": f"--beanstalkd {nodes}",
            "beanstalkd -f0": f"--beanstalkd {single}",
        }
        rounds: dict[str, list[float]] = {name: [] for name in sides}
        for number in range(options.rounds):
            for name in list(sides)[:: -1 if number % 2 else 1]:
                measured = run_load(cluster, project, f"{LOAD} {sides[name]}", options.secs)
                rounds[name].append(measured.messages_per_s)
                print(f"    {name}: {measured.messages_per_s:.0f} messages/s", flush=True)
                bench.calm(cluster, 0.25)
        return rounds


def table(rounds: dict[str, list[float]]) -> str:
    head = ["protocol", "messages/s", "compared with", "messages/s", "ratio", "target"]
    rows = [head, ["---"] * len(head)]
    for side, base, target in PAIRS:
        rate, base_rate = (f"{statistics.median(rounds[name]):,.0f}" for name in (side, base))
        result = ratio(rounds[side], rounds[base])
        rows.append([side, rate, f"`{base}`", base_rate, result, f"{target:.0%}"])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--result", type=pathlib.Path, help="JSON file for every round")
    parser.add_argument("--secs", type=positive, default=3, help="measured seconds of each load")
    parser.add_argument("--rounds", type=positive, default=3)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    bench.share_machine()
    try:
        rounds = measure(options)
    except clusters.Failed as failure:
        sys.exit(f"could not measure: {failure}")
    machine = bench.machine()
    if options.result:
        options.result.write_text(json.dumps({"machine": machine, **rounds}, indent=1) + "\n")
    print(f"\n{table(rounds)}\n")
    print(f"{machine['cores']} cores, {machine['processor']}")
    print(f"medians of {options.rounds} rounds of {options.secs} s")


if __name__ == "__main__":
    main()

"""Throughput of the SQS and beanstalkd protocols, in one run.

SQS is compared with `/3` on the same three nodes. The beanstalkd protocol on those nodes is
compared with one `beanstalkd -f0`, which syncs every write.
"""

import argparse
import contextlib
import os
import pathlib
import shutil
import socket
import statistics
import subprocess
import tempfile
from collections.abc import Iterator

import bench
import driver
import testkit as clusters
from driver import Figures, ratio
from loads import Project, new_cluster, run_load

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


def measure(options: argparse.Namespace) -> Figures:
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
        rounds: Figures = {name: [] for name in sides}
        for name in driver.alternating(sides, options.rounds):
            measured = run_load(cluster, project, f"{LOAD} {sides[name]}", options.secs)
            rounds[name].append(measured.messages_per_s)
            print(f"    {name}: {measured.messages_per_s:.0f} messages/s", flush=True)
            bench.calm(cluster, 0.25)
        return rounds


def table(rounds: Figures) -> driver.Table:
    rows = [["protocol", "messages/s", "compared with", "messages/s", "ratio", "target"]]
    for side, base, target in PAIRS:
        rate, base_rate = (f"{statistics.median(rounds[name]):,.0f}" for name in (side, base))
        result = ratio(rounds[side], rounds[base])
        rows.append([side, rate, f"`{base}`", base_rate, result, f"{target:.0%}"])
    return rows


def main() -> None:
    options = driver.arguments(__doc__, secs=3, rounds=3).parse_args()
    bench.share_machine()
    rounds = measure(options)
    driver.report(options, rounds, table(rounds))


if __name__ == "__main__":
    driver.run(main)

"""Throughput, CPU per entry and tenant isolation of this checkout relative to a release.

Each binary runs three nodes and its own load generator, in alternating rounds.

The nodes of each release are driven by that release's `bessemer bench queue`, so the comparison
includes changes to the client.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import statistics
import subprocess
import threading
import zipfile
from collections.abc import Callable, Iterator

import bench
import driver
import testkit as clusters
from driver import Figures, ratio
from loads import (
    BATCHED,
    LOADS,
    Project,
    command,
    create_project,
    measure_throughput,
    new_cluster,
    run_load,
)

BESIDE_SMALL_TARGET = 0.85
PACKAGE_BYTES = 60 << 20
# Enough clients that a post never waits for its own client.
SMALL = "--clients 16 --rate 50"
# Each request is an entry of its own.
LONE = "--clients 1 --batch 1 --queues 1"


@contextlib.contextmanager
def uploading(cluster: clusters.Cluster, project: Project, package: pathlib.Path) -> Iterator[None]:
    """Uploads `package` back to back. The block begins when the first upload reaches the log."""
    words = command(cluster, project, "code", "upload", "large", str(package), "--command", "true")
    stop = threading.Event()

    def upload() -> None:
        while not stop.is_set():
            environment = clusters.own_environment()
            with subprocess.Popen(words, env=environment, stdout=subprocess.DEVNULL) as client:
                while client.poll() is None:
                    if stop.wait(0.01):
                        client.kill()
            if client.returncode != 0 and not stop.is_set():
                raise clusters.Failed(f"an upload failed with status {client.returncode}")

    def logged_mib() -> float:
        return float(bench.counted(cluster, "bessemer_log_written_bytes")) / (1 << 20)

    before = logged_mib()
    with concurrent.futures.ThreadPoolExecutor(1) as threads:
        uploads = threads.submit(upload)
        try:
            clusters.wait_until("upload", 60, lambda: uploads.done() or logged_mib() > before + 1)
            yield
        finally:
            stop.set()
        uploads.result()


def measure_projects(
    cluster: clusters.Cluster, package: pathlib.Path, secs: int
) -> dict[str, float]:
    """One round of two projects beside each other, on a new cluster."""
    busy, small = create_project(cluster, "busy"), create_project(cluster, "small")
    figures = {"small alone": run_load(cluster, small, SMALL, secs).post_p99_ms}
    figures["busy alone"] = run_load(cluster, busy, BATCHED, secs).messages_per_s
    bench.calm(cluster, 0.25)
    with concurrent.futures.ThreadPoolExecutor(1) as threads:
        beside = threads.submit(run_load, cluster, small, SMALL, secs)
        figures["busy beside small"] = run_load(cluster, busy, BATCHED, secs).messages_per_s
        figures["small beside busy"] = beside.result().post_p99_ms
    bench.calm(cluster, 0.25)
    with uploading(cluster, busy, package):
        figures["small beside uploads"] = run_load(cluster, small, SMALL, secs).post_p99_ms
    return figures


def measure_entries(cluster: clusters.Cluster, secs: int) -> dict[str, float]:
    """CPU time of all nodes per entry in ms, with one client on the leader, then on a follower."""
    project = create_project(cluster, "lone")
    leader = cluster.wait_leader() - 1
    words = f"bench queue --json {LONE} --secs {secs} --warmup-secs 0".split()
    without_urls = command(cluster, project, *words)[: -len(cluster.urls)]

    def used() -> tuple[float, float]:
        cpu_s = sum(bench.processor_s(node["pid"]) for node in cluster.info["nodes"])
        return cpu_s, bench.counted(cluster, "bessemer_log_entries_total")

    figures = {}
    for role, node in {"leader": leader, "follower": leader - 1}.items():
        bench.calm(cluster, 0.25)
        before = used()
        bench.run([*without_urls, f"--url={cluster.urls[node]}"], secs + 90)
        cpu_s, entries = (new - old for new, old in zip(used(), before, strict=True))
        figures[f"entry through {role}"] = cpu_s * 1000 / entries
    return figures


def measure(options: argparse.Namespace) -> dict[str, Figures]:
    binaries = {"released": options.released, "current": options.binary}
    rounds = measure_throughput(binaries, options)

    def on_new_clusters(one_round: Callable[[clusters.Cluster], dict[str, float]]) -> None:
        for name in driver.alternating(binaries, options.rounds):
            with new_cluster(binaries[name], options.dir / name) as cluster:
                figures = one_round(cluster)
            print(f"    {name}: {figures}", flush=True)
            for label, value in figures.items():
                rounds[name][label].append(value)

    on_new_clusters(lambda cluster: measure_entries(cluster, options.secs))
    if options.no_isolation:
        return rounds
    # Already an archive, or the client would spend the measured time compressing it.
    package = options.dir / "package.zip"
    with zipfile.ZipFile(package, "w") as archive:
        archive.writestr("data", os.urandom(PACKAGE_BYTES))
    on_new_clusters(lambda cluster: measure_projects(cluster, package, options.secs))
    package.unlink()
    return rounds


def table(rounds: dict[str, Figures]) -> driver.Table:
    old, new = rounds["released"], rounds["current"]

    def medians(label: str, form: str) -> list[str]:
        return [format(statistics.median(side[label]), form) for side in (old, new)]

    rows = [["measurement", "released", "current", "current / released", "target"]]
    for label in LOADS:
        cells = [*medians(label, ",.0f"), ratio(new[label], old[label])]
        rows.append([f"{label}, messages/s", *cells, "100%"])
    for label in ("entry through leader", "entry through follower"):
        cells = [*medians(label, ".2f"), ratio(new[label], old[label])]
        rows.append([f"CPU per small {label}, ms", *cells, "at most 100%"])
    if "busy alone" not in new:
        return rows
    kept = [ratio(side["busy beside small"], side["busy alone"]) for side in (old, new)]
    target = f"{BESIDE_SMALL_TARGET:.0%}"
    rows.append(["busy project beside a small one, share of its rate alone", *kept, "", target])
    for label, where in {
        "small alone": "alone",
        "small beside busy": "beside the busy project",
        "small beside uploads": "beside 60 MiB uploads",
    }.items():
        rows.append([f"small project's post p99 {where}, ms", *medians(label, ".1f"), "", ""])
    return rows


def main() -> None:
    parser = driver.arguments(__doc__, secs=3, rounds=3)
    parser.add_argument("--released", required=True, type=pathlib.Path, help="the base binary")
    parser.add_argument("--no-isolation", action="store_true", help="skip tenant isolation")
    options = parser.parse_args()
    bench.share_machine()
    rounds = measure(options)
    driver.report(options, rounds, table(rounds))


if __name__ == "__main__":
    driver.run(main)

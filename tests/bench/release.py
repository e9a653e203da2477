"""This checkout beside the last release, in one run: `./dev compare`.

The two binaries take turns, and the order changes each round, because the speed of a machine varies
from minute to minute. Each binary runs three nodes and its own load generator. The script reports
ratios and never fails on a number; it fails only if a measurement could not be made.
"""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import json
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import threading
import zipfile
from collections import defaultdict
from collections.abc import Iterator

import bench
import cluster as clusters

THROUGHPUT_TARGET = 0.90
BESIDE_SMALL_TARGET = 0.85
WARMUP_S = 1
PACKAGE_BYTES = 60 << 20
SINGLE = "--clients 64 --batch 1 --queues 8"
BATCHED = "--clients 16 --batch 100 --queues 4"
LOADS = {
    "HTTP, single": SINGLE,
    "HTTP, batched": BATCHED,
    "gRPC streams, single": f"{SINGLE} --grpc",
    "gRPC streams, batched": f"{BATCHED} --grpc",
}
# Enough clients that a post never waits for its own client.
SMALL = "--clients 16 --rate 50"

# Binary ("released" or "current") to the name of a figure to its value in each round.
Rounds = dict[str, dict[str, list[float]]]


@dataclasses.dataclass(frozen=True)
class Project:
    id: str
    token: str


@dataclasses.dataclass(frozen=True)
class Measured:
    messages_per_s: float
    post_p99_ms: float


def create_project(cluster: clusters.Cluster, name: str) -> Project:
    def post(path: str, body: dict[str, str], field: str) -> str:
        answer = clusters.request(cluster.urls[0], "POST", path, cluster.info["admin_token"], body)
        if answer.status >= 300:
            raise clusters.Failed(f"POST {path}: {answer}")
        return str(answer.body[field])

    project = post("/v1/projects", {"name": name}, "id")
    return Project(project, post(f"/v1/projects/{project}/tokens", {"role": "owner"}, "token"))


def command(cluster: clusters.Cluster, project: Project, *words: str) -> list[str]:
    access = ["--project", project.id, "--token", project.token]
    access += ["--ca-file", cluster.info["ca_file"]] if cluster.tls else []
    return [cluster.binary, *words, *access, *(f"--url={url}" for url in cluster.urls)]


def run_load(cluster: clusters.Cluster, project: Project, load: str, secs: int) -> Measured:
    words = f"bench queue --json {load} --secs {secs} --warmup-secs {WARMUP_S}".split()
    report = bench.run(command(cluster, project, *words), secs + 90)
    if any(report["errors"].values()):
        print(f"    failed requests under {load}: {report['errors']}", flush=True)
    return Measured(report["messages_per_s"], report["steps"]["post"]["p99_ms"])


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


@contextlib.contextmanager
def new_cluster(
    binary: str, directory: pathlib.Path, tls: bool = False
) -> Iterator[clusters.Cluster]:
    with clusters.Cluster(binary, directory, fresh=True, tls=tls) as cluster:
        yield cluster
    cluster.remove()


def in_turn(binaries: dict[str, str], number: int) -> list[str]:
    return sorted(binaries, reverse=number % 2 == 0)


def measure_throughput(binaries: dict[str, str], options: argparse.Namespace, into: Rounds) -> None:
    """The cluster named "tls" uses TLS."""
    with contextlib.ExitStack() as stack:
        running = {
            name: stack.enter_context(new_cluster(binary, options.dir / name, name == "tls"))
            for name, binary in binaries.items()
        }
        projects = {name: create_project(cluster, "busy") for name, cluster in running.items()}
        for number in range(options.rounds):
            for label, load in LOADS.items():
                for name in in_turn(binaries, number):
                    rate = run_load(running[name], projects[name], load, options.secs)
                    into[name][label].append(rate.messages_per_s)
                    print(f"    {name}, {label}: {rate.messages_per_s:.0f} messages/s", flush=True)
                    bench.calm(running[name], 0.25)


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


def measure(binaries: dict[str, str], options: argparse.Namespace) -> Rounds:
    rounds: Rounds = {name: defaultdict(list) for name in binaries}
    measure_throughput(binaries, options, rounds)
    # Already an archive, or the client would spend the measured time compressing it.
    package = options.dir / "package.zip"
    with zipfile.ZipFile(package, "w") as archive:
        archive.writestr("data", os.urandom(PACKAGE_BYTES))
    for number in range(options.rounds):
        for name in in_turn(binaries, number):
            with new_cluster(binaries[name], options.dir / name) as cluster:
                figures = measure_projects(cluster, package, options.secs)
            print(f"    {name}: {figures}", flush=True)
            for label, value in figures.items():
                rounds[name][label].append(value)
    package.unlink()
    return rounds


def ratio(values: list[float], bases: list[float]) -> str:
    """The median of the rounds' ratios, and their range."""
    ratios = [value / base for value, base in zip(values, bases, strict=True)]
    return f"{statistics.median(ratios):.0%} ({min(ratios):.0%} to {max(ratios):.0%})"


def table(rounds: Rounds) -> str:
    """As it stands in docs/performance.md."""
    old, new = rounds["released"], rounds["current"]

    def medians(label: str, form: str) -> list[str]:
        return [format(statistics.median(side[label]), form) for side in (old, new)]

    rows = [["measurement", "released", "current", "current / released", "target"], ["---"] * 5]
    for label in LOADS:
        cells = [*medians(label, ",.0f"), ratio(new[label], old[label])]
        rows.append([f"{label}, messages/s", *cells, f"{THROUGHPUT_TARGET:.0%}"])
    kept = [ratio(side["busy beside small"], side["busy alone"]) for side in (old, new)]
    target = f"{BESIDE_SMALL_TARGET:.0%}"
    rows.append(["busy project beside a small one, share of its rate alone", *kept, "", target])
    for label, where in {
        "small alone": "alone",
        "small beside busy": "beside the busy project",
        "small beside uploads": "beside 60 MiB uploads",
    }.items():
        rows.append([f"small project's post p99 {where}, ms", *medians(label, ".1f"), "", ""])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--released", required=True)
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--result", required=True, type=pathlib.Path)
    parser.add_argument("--secs", type=positive, default=3, help="measured seconds of each load")
    parser.add_argument("--rounds", type=positive, default=3)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    bench.share_machine()
    try:
        rounds = measure({"released": options.released, "current": options.binary}, options)
    except clusters.Failed as failure:
        sys.exit(f"could not measure: {failure}")
    machine = bench.machine()
    options.result.write_text(json.dumps({"machine": machine, **rounds}, indent=1) + "\n")
    print(f"\n{table(rounds)}\n")
    print(f"{machine['cores']} cores, {machine['processor']}; medians of {options.rounds} rounds")
    print(f"of {options.secs} s. Every round: {options.result}")


if __name__ == "__main__":
    main()

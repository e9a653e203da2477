"""Clusters, projects, clients and loads that several benchmarks use."""

import argparse
import contextlib
import dataclasses
import http.client
import json
import os
import pathlib
import urllib.parse
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

import bench
import driver
import testkit as clusters

WARMUP_S = 1
SINGLE = "--clients 64 --batch 1 --queues 8"
BATCHED = "--clients 16 --batch 100 --queues 4"
LOADS = {
    "HTTP, single": SINGLE,
    "HTTP, batched": BATCHED,
    "gRPC streams, single": f"{SINGLE} --grpc",
    "gRPC streams, batched": f"{BATCHED} --grpc",
}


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


class Api:
    """One project on one node, over a connection that stays open."""

    def __init__(self, url: str, project: Project) -> None:
        self.project = project
        self.connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc, timeout=60)

    def close(self) -> None:
        self.connection.close()

    def send(self, method: str, path: str, body: bytes | None = None) -> bytes:
        headers = {"Authorization": f"Bearer {self.project.token}"}
        self.connection.request(method, f"/v1/projects/{self.project.id}{path}", body, headers)
        response = self.connection.getresponse()
        content = response.read()
        if response.status not in (200, 201, 204):
            raise clusters.Failed(f"{method} {path}: {response.status} {content[:300]!r}")
        return content

    def call(self, method: str, path: str, body: object = None) -> Any:
        content = self.send(method, path, None if body is None else json.dumps(body).encode())
        return json.loads(content or "null")


def connect(cluster: clusters.Cluster, project: Project, node: int = 0) -> contextlib.closing[Api]:
    return contextlib.closing(Api(cluster.urls[node % len(cluster.urls)], project))


def resident_bytes(pid: int) -> int:
    pages = int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


@contextlib.contextmanager
def new_cluster(
    binary: pathlib.Path, directory: pathlib.Path, tls: bool = False
) -> Iterator[clusters.Cluster]:
    with clusters.Cluster(binary, directory, fresh=True, tls=tls) as cluster:
        yield cluster
    cluster.remove()


def measure_throughput(
    binaries: dict[str, pathlib.Path], options: argparse.Namespace
) -> dict[str, driver.Figures]:
    """Messages per second under each of `LOADS`, by side. The side named "tls" uses TLS."""
    rates: dict[str, driver.Figures] = {name: defaultdict(list) for name in binaries}
    with contextlib.ExitStack() as stack:
        running = {
            name: stack.enter_context(new_cluster(binary, options.dir / name, name == "tls"))
            for name, binary in binaries.items()
        }
        projects = {name: create_project(cluster, "busy") for name, cluster in running.items()}
        for label, load in LOADS.items():
            for name in driver.alternating(binaries, options.rounds):
                rate = run_load(running[name], projects[name], load, options.secs).messages_per_s
                rates[name][label].append(rate)
                print(f"    {name}, {label}: {rate:.0f} messages/s", flush=True)
                bench.calm(running[name], 0.25)
    return rates

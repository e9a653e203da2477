"""The cluster of `upgrade.py`, and the single steps of docs/operate/upgrades.md."""

import argparse
import contextlib
import json
import os
import pathlib
import pwd
import struct
import subprocess
import threading
import tomllib
from collections.abc import Iterator
from typing import Any

import testkit as clusters
from testkit import skips
from testkit.node import FAIR_CPU
from workloads.released import SERVICE_ENV, Probe, Runner, can_isolate

DRAINED_TASK_S = 3


class Violation(clusters.Failed):
    """The cluster broke a rule of upgrades."""


def task_uid() -> int:
    return pwd.getpwnam("nobody").pw_uid if can_isolate() else os.geteuid()


@contextlib.contextmanager
def shared_directory() -> Iterator[pathlib.Path]:
    """A directory in which the test and the tasks of `nobody` can write to each other's files."""
    # An isolated task has its own /tmp.
    with clusters.temporary_directory("/var/lib" if can_isolate() else None) as directory:
        if can_isolate():
            # A POSIX ACL of version 2, with rwx for the owner, one user and the mask.
            entries = (1, 7, -1), (2, 7, pwd.getpwnam("nobody").pw_uid), (4, 0, -1)
            entries += (0x10, 7, -1), (0x20, 0, -1)
            acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *one) for one in entries)
            for kind in "access", "default":
                os.setxattr(directory, f"system.posix_acl_{kind}", acl)
        yield directory


def operate(
    binary: str, urls: list[str], *arguments: object, status: int | None = 0
) -> subprocess.CompletedProcess[str]:
    """Runs a command of the CLI with the admin token."""
    target = ["--token", clusters.ADMIN_TOKEN, *(f"--url={url}" for url in urls)]
    return clusters.execute(binary, *arguments, *target, status=status)


def runner_name(service: clusters.Node) -> str:
    return service.name if isinstance(service, Runner) else f"node-{service.id}"


class MixedCluster(clusters.ConfiguredCluster):
    """Three nodes, each on a binary of its own, with what the workloads need of a `lab.Lab`.

    Each node also serves a pool with its runner's name. The file of node 1 is the output of the
    release's `config print`, so it has every key of the release. The others rely on defaults.
    """

    # Push receivers listen on loopback, in this network namespace.
    switch, receiver_address = None, "127.0.0.1"

    def __init__(self, options: argparse.Namespace) -> None:
        clusters.Cluster(options.released, options.dir, fresh=True).claim()
        key = options.dir.absolute() / "encryption.key"
        config = {"encryption_key_file": str(key), "push_allow_networks": ["127.0.0.1/32"]}
        config |= FAIR_CPU
        super().__init__(options.released, options.dir, runner_slots=2, **config)
        key.touch(0o600)
        key.write_text("5a" * 32)
        self.wrongs: list[str] = []
        self.writing = threading.Lock()
        for node, listed in zip(self.nodes, self.info["nodes"], strict=True):
            listed |= {"pid": None, "metrics": f"http://{node.ops}/metrics"}
            node.config["runner_pools"] = ["default", runner_name(node)]
            node.environment = dict(SERVICE_ENV)

    def start(self) -> "MixedCluster":
        first = self.nodes[0]
        printed = clusters.execute(self.binary, "config", "print", "--config", first.write_config())
        first.config = tomllib.loads(printed.stdout)
        super().start()
        self.wait_leader(60)
        project = self.manage("/v1/projects", {"name": "upgrade"})["id"]
        token = self.manage(f"/v1/projects/{project}/tokens", {"role": "owner"})["token"]
        self.info |= {"project_id": project, "token": token}
        self.write()
        return self

    def without_disks(self) -> list[str]:
        """The prefix of a runner's command: there are no loop devices to hide."""
        return []

    def write(self) -> None:
        with self.writing:
            path = self.directory / "cluster.json"
            if not path.exists():
                path.write_text(json.dumps(self.info))

    def manage(self, path: str, body: object) -> Any:
        answer = self.nodes[self.wait_leader() - 1].call("POST", path, body)
        if answer.status >= 300:
            raise clusters.Failed(f"POST {path}: {answer}")
        return answer.body

    def running(self) -> list[clusters.Node]:
        return [node for node in self.nodes if node.process.poll() is None]

    def make_leader(self, node: clusters.Node) -> None:
        def leads() -> bool:
            leader = self.nodes[self.wait_leader() - 1]
            if leader is not node:
                with contextlib.suppress(clusters.Unsent, clusters.Unknown):
                    leader.call("POST", "/v1/cluster/transfer", {"node": node.id})
            return leader is node

        clusters.wait_recovered(f"node {node.id} leads", 60, leads, 0.5)


class Operator:
    """Uses this checkout's CLI. A service is a node or a dedicated runner."""

    def __init__(self, cluster: MixedCluster, current: str, probe: Probe) -> None:
        self.cluster, self.current, self.probe = cluster, current, probe
        if not can_isolate():
            skips.report("isolated tasks during the upgrade", "needs root, and python3 in /usr/bin")

    def cli(self, *arguments: object, status: int | None = 0) -> subprocess.CompletedProcess[str]:
        urls = [node.url for node in self.cluster.running()]
        return operate(self.current, urls, *arguments, status=status)

    def check_config(self, service: clusters.Node) -> None:
        """This checkout must accept the file and the data of a running service."""
        command = self.current, "config", "check", "--config", service.write_config()
        done = clusters.execute(*command, status=None, env=service.environment)
        if done.returncode != 0 or "was not checked" in done.stderr:
            raise Violation(f"config check of {runner_name(service)} reports: {done.stderr}")

    def drain(self, service: clusters.Node) -> None:
        """`runner drain --wait` must return only after a running task has completed."""
        name = runner_name(service)
        task = self.probe.send(name, DRAINED_TASK_S)
        clusters.wait_recovered(
            f"a task starts on {name}",
            90,
            lambda: self.probe.read(task)["state"] not in ("waiting", "preparing"),
            0.2,
        )
        self.cli("runner", "drain", name, "--wait")
        if (found := self.probe.read(task))["state"] != "complete":
            raise Violation(f"the drain of {name} returned with the task {found}")

    def start(self, service: clusters.Node, binary: str) -> None:
        """Starts a stopped service, and waits for its `/readyz` and for healthy members."""
        name, service.program = runner_name(service), [binary]
        service.start()

        def is_ready() -> bool:
            if service.process.poll() is not None:
                raise clusters.NotRecovered(f"{name} exited: {service.log()[-2000:]}")
            return service.is_ready()

        def is_healthy() -> bool:
            output = self.cli("cluster", "status", "--json", status=None).stdout
            members = json.loads(output)["members"] if output else []
            return [one["health"] for one in members] == ["healthy"] * len(self.cluster.nodes)

        clusters.wait_recovered(f"{name} is ready on {binary}", 60, is_ready, 0.1)
        clusters.wait_recovered("every member is healthy", 60, is_healthy, 0.2)

    def undrain(self, service: clusters.Node) -> None:
        self.cli("runner", "undrain", runner_name(service))

    def expect_task_user(self, service: clusters.Node) -> None:
        self.probe.expect_result(self.probe.send(runner_name(service)), f"uid {task_uid()}")

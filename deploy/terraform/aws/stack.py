#!/usr/bin/env python3
"""Steps of an AWS stack that must stay out of its state, or happen one node at a time.

Run it where you run `tofu apply`. It needs Python 3.11, the AWS CLI, and for `init` bessemer.
"""

import argparse
import base64
import gzip
import io
import json
import os
import pathlib
import secrets
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import tomllib
from typing import Any

NODE_FILES = ["bessemer.toml", "node.pem", "node.key", "ca.pem", "admin.token", "encryption.key"]
RUNNER_CONFIG = b"""\
# More keys are in bessemer.env.
ca_file = "/etc/bessemer/ca.pem"
token_file = "/etc/bessemer/runner.token"
data_dir = "/var/lib/bessemer-runner"
"""
POLL_S = 5


class Failure(Exception):
    """Ends the program with a message."""


def run(*command: str, capture: bool = True) -> str:
    try:
        done = subprocess.run(command, stdout=subprocess.PIPE if capture else None, text=True)
    except FileNotFoundError:
        raise Failure(f"{command[0]} is not installed") from None
    if done.returncode:
        raise Failure(f"`{' '.join(command[:3])}` failed with status {done.returncode}")
    return done.stdout or ""


class Stack:
    """The applied stack, from its output `stack`."""

    def __init__(self, program: str) -> None:
        self.program = program
        outputs = json.loads(run(program, "output", "-json"))
        if "stack" not in outputs:
            raise Failure(f"there is no output `stack` here. Run `{program} apply` first")
        stack = outputs["stack"]["value"]
        self.region: str = stack["region"]
        self.target_group: str = stack["target_group_arn"]
        self.nodes: list[dict[str, str]] = stack["nodes"]
        self.pools: dict[str, str] = stack["pools"]
        self.identity_secret: str | None = stack.get("identity_secret")
        self.init_arguments: list[str] = stack["init_arguments"]

    def aws(self, *arguments: str) -> Any:
        return json.loads(run("aws", *arguments, "--region", self.region, "--output", "json"))

    def put_secret(self, secret: str, files: dict[str, bytes]) -> None:
        # A file, because other users can read a command line.
        with tempfile.NamedTemporaryFile() as file:
            file.write(pack(files))
            file.flush()
            self.aws(
                *("secretsmanager", "put-secret-value", "--secret-id", secret),
                *("--secret-string", f"file://{file.name}"),
            )

    def published_cluster(self) -> str | None:
        """The `cluster_id` in the first node's secret, unless that has no value yet."""
        secret = ("--secret-id", self.nodes[0]["secret"])
        if not self.aws("secretsmanager", "describe-secret", *secret).get("VersionIdsToStages"):
            return None
        text = self.aws("secretsmanager", "get-secret-value", *secret)["SecretString"]
        with tarfile.open(fileobj=io.BytesIO(base64.b64decode(text))) as tar:
            config = tar.extractfile("bessemer.toml")
            return cluster_id(config.read()) if config else None

    def unhealthy(self) -> list[str]:
        """Addresses of the nodes that the load balancer does not find ready."""
        health = self.aws(
            "elbv2", "describe-target-health", "--target-group-arn", self.target_group
        )
        healthy = {
            target["Target"]["Id"]
            for target in health["TargetHealthDescriptions"]
            if target["TargetHealth"]["State"] == "healthy"
        }
        return [node["ip"] for node in self.nodes if node["ip"] not in healthy]


def pack(files: dict[str, bytes]) -> bytes:
    """A gzipped tar archive in base64, as boot/converge.sh reads it."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o600
            tar.addfile(entry, io.BytesIO(content))
    return base64.b64encode(gzip.compress(archive.getvalue()))


def cluster_id(config: bytes) -> str:
    return str(tomllib.loads(config.decode()).get("cluster_id"))


def node_directories(directory: pathlib.Path) -> dict[str, pathlib.Path]:
    """The directory of each host. A replacement has the same host and a higher id, and wins."""
    found = []
    for path in directory.glob("node-*/bessemer.toml"):
        config = tomllib.loads(path.read_text())
        host = config.get("peer_advertise", "").rpartition(":")[0]
        found.append((config.get("node_id", 0), host, path.parent))
    return {host: path for _, host, path in sorted(found)}


def pool_token(directory: pathlib.Path, pool: str) -> bytes:
    """The token of the pool's runners, which is created on first use."""
    path = directory / f"runner-{pool}.token"
    if not path.exists():
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
            file.write(secrets.token_hex(32) + "\n")
    return path.read_bytes().strip()


def init(stack: Stack, options: argparse.Namespace) -> None:
    arguments = stack.init_arguments
    if options.old:
        # The old cluster's settings say how its tasks run.
        arguments = [word for word in arguments if word not in ("--containers", "--no-tasks")]
        arguments.append(f"--from={options.old}")
    command = ["bessemer", "cluster", "init", *arguments, *options.arguments]
    run(*command, "--out", str(options.dir), "--json")
    print(f"Wrote {options.dir}. Keep it in a safe place: it has the CA and encryption keys.")


def publish(stack: Stack, options: argparse.Namespace) -> None:
    directories = node_directories(options.dir)
    if missing := [node["ip"] for node in stack.nodes if node["ip"] not in directories]:
        raise Failure(
            f"{options.dir} has no node for {', '.join(missing)}; nothing was published. Set "
            "--dir, or run `stack.py init` for a new stack or `bessemer cluster add-node` for a "
            "new node"
        )
    own = cluster_id((directories[stack.nodes[0]["ip"]] / "bessemer.toml").read_bytes())
    if not options.new_cluster and (current := stack.published_cluster()) not in (None, own):
        raise Failure(
            f"the stack has the keys of cluster {current}, but {options.dir} is for {own}; nothing "
            "was published. Set --dir, or give --new-cluster if all volumes are empty"
        )
    tokens = {pool: pool_token(options.dir, pool) for pool in stack.pools}
    listed = b"".join(token + f" {pool}\n".encode() for pool, token in tokens.items())
    # Everything is read before anything is published.
    bundles = []
    for node in stack.nodes:
        source = directories[node["ip"]]
        files = {name: (source / name).read_bytes() for name in NODE_FILES}
        label = f"{source.name} to {node['ip']}"
        bundles.append((label, node["secret"], files | {"runner.tokens": listed}))
    trusted = (options.dir / "ca.pem").read_bytes()
    for pool, secret in stack.pools.items():
        files = {"runner.toml": RUNNER_CONFIG, "ca.pem": trusted, "runner.token": tokens[pool]}
        bundles.append((f"the token of pool {pool}", secret, files))
    if options.identity:
        if not stack.identity_secret:
            raise Failure(
                "the stack restores no encrypted backup; nothing was published. Set "
                "restore.encrypted and apply, or omit --identity"
            )
        files = {"identity": options.identity.read_bytes()}
        bundles.insert(0, ("the backup's private key", stack.identity_secret, files))
    for label, secret, files in bundles:
        stack.put_secret(secret, files)
        print(f"Published {label}")


def wait_until_healthy(stack: Stack, ignored: list[str], timeout_s: int) -> None:
    deadline = time.monotonic() + timeout_s
    while unhealthy := [ip for ip in stack.unhealthy() if ip not in ignored]:
        if time.monotonic() > deadline:
            raise Failure(
                f"not ready after {timeout_s} s: {', '.join(unhealthy)}. No further node was "
                "replaced. Read `journalctl -u bessemer-converge -u bessemer` there"
            )
        time.sleep(POLL_S)


def roll(stack: Stack, options: argparse.Namespace) -> None:
    indexes = options.index or range(len(stack.nodes))
    if wrong := [index for index in indexes if index not in range(len(stack.nodes))]:
        raise Failure(f"there is no instance {wrong[0]}. Choose from 0 to {len(stack.nodes) - 1}")
    prefix = f"{options.module}." if options.module else ""
    for index in indexes:
        ip = stack.nodes[index]["ip"]
        unhealthy = stack.unhealthy()
        others = [other for other in unhealthy if other != ip]
        # Only on request, because a broken health check also makes working nodes look unready.
        is_repair = ip in unhealthy and bool(options.index)
        if others and not is_repair:
            broken = [str(i) for i, node in enumerate(stack.nodes) if node["ip"] in unhealthy]
            raise Failure(
                f"{ip} was not replaced, because other nodes are not ready: {', '.join(others)}. "
                f"Repair those first, or replace them with `stack.py roll {' '.join(broken)}`"
            )
        address = f"{prefix}aws_instance.node[{index}]"
        if address not in run(stack.program, "state", "list").splitlines():
            raise Failure(
                f"{address} is not in the state. Set --module, or run `{stack.program} apply`"
            )
        print(f"Replacing {address}, {ip}", flush=True)
        approval = ["-auto-approve"] if options.yes else []
        run(stack.program, "apply", f"-replace={address}", *approval, capture=False)
        if 2 * len(others) < len(stack.nodes):
            wait_until_healthy(stack, others, options.timeout_s)
        else:
            print(f"Not waiting for {ip}, because too few nodes were ready for a quorum")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--program",
        default="tofu" if shutil.which("tofu") else "terraform",
        help="tofu or terraform (default: %(default)s)",
    )
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    initialize = commands.add_parser("init", help="run `bessemer cluster init` for this stack")
    initialize.add_argument(
        "--from", dest="old", metavar="DIR", help="keep the CA and keys in DIR, for a restore"
    )
    initialize.add_argument("arguments", nargs="*", help="after --, more options of `cluster init`")
    initialize.set_defaults(command=init)

    upload = commands.add_parser("publish", help="give each machine its files, within a minute")
    upload.add_argument(
        "--new-cluster", action="store_true", help="overwrite the keys of another cluster"
    )
    upload.add_argument(
        "--identity", type=pathlib.Path, metavar="FILE", help="age private key, for a restore"
    )
    upload.set_defaults(command=publish)
    for command in (initialize, upload):
        command.add_argument(
            "--dir",
            type=pathlib.Path,
            default="bessemer-cluster",
            help="directory of `cluster init` (default: %(default)s)",
        )

    replace = commands.add_parser("roll", help="replace the nodes' instances, one at a time")
    replace.add_argument("index", nargs="*", type=int, help="instances, from 0 (default: all)")
    replace.add_argument("--module", help="address of this module, such as module.bessemer")
    replace.add_argument("--yes", action="store_true", help="apply without confirmation")
    replace.add_argument(
        "--timeout-s", type=int, default=900, help="wait for each node (default: %(default)s)"
    )
    replace.set_defaults(command=roll)

    options = parser.parse_args()
    try:
        options.command(Stack(options.program), options)
    except (Failure, OSError, tomllib.TOMLDecodeError) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()

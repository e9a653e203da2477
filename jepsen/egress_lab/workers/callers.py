"""Callers that are no live worker of the project, and malformed frames, get no connection."""

import contextlib
import ipaddress
import pathlib
import queue
import struct
from collections.abc import Iterator
from typing import Any

import grpc
import lab
from egress_lab import network
from egress_lab.site import SET_1, expect
from egress_lab.workers import partner
from egress_lab.workers.site import WorkerSite

PROJECT, OTHER = "guarded", "bystander"
BOOT = 7
WAIT_S = 30


def field(number: int, body: bytes) -> bytes:
    """A length-delimited field of less than 128 bytes."""
    return bytes([number << 3 | 2, len(body)]) + body


def start(group: int, boot: int = BOOT) -> bytes:
    return bytes([1 << 3, group]) + field(2, b"probe") + b"\x19" + struct.pack("<Q", boot)


ADDRESS = struct.pack("<I", int(ipaddress.IPv4Address(network.ECHO)))
OPEN = b"\x08\x01" + field(5, b"\x0d" + ADDRESS + bytes([2 << 3, partner.SOURCE_PORT]))


def join(channel: Any, token: str) -> int:
    """Takes the lease of a worker that is starting, and returns its group."""
    call = channel.unary_unary("/bessemer.v1.RunnerService/Join")
    for group in (0, 1):
        rest = b"\x19" + struct.pack("<Q", BOOT) + field(5, b"starting") + field(7, b"\x18\x01")
        with contextlib.suppress(grpc.RpcError):
            call(field(1, start(group)) + rest, WAIT_S, [("authorization", f"Bearer {token}")])
            return group
    raise AssertionError("no group has accepted the join")


@contextlib.contextmanager
def tunnel(channel: Any, token: str, *frames: bytes) -> Iterator[Iterator[bytes]]:
    pending: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
    for frame in frames:
        pending.put(frame)
    call = channel.stream_stream("/bessemer.v1.TunnelService/Tunnel")
    try:
        yield call(iter(pending.get, None), WAIT_S, [("authorization", f"Bearer {token}")])
    finally:
        pending.put(None)


def outcome(channel: Any, token: str, *frames: bytes) -> str:
    """Everything that arrives until the server's response or the tunnel's end, as text."""
    received = b""
    with tunnel(channel, token, *frames) as responses:
        try:
            for response in responses:
                received += response
                if SET_1.encode() in response:
                    break
        except grpc.RpcError as error:
            return f"{error.code().name} {error.details()}"
    return received.decode(errors="replace")


def strangers(site: WorkerSite) -> None:
    for project in (PROJECT, OTHER):
        site.add_project(project)
    site.cli("egress", "assign", SET_1, "--project", PROJECT)
    site.wait_state(PROJECT, SET_1, "ready")
    own, other = (site.token(project)["token"] for project in (PROJECT, OTHER))
    reader = site.token(PROJECT, "--role", "reader")["token"]
    trust = grpc.ssl_channel_credentials(pathlib.Path(site.info["ca_file"]).read_bytes())
    options = [("grpc.enable_http_proxy", 0)]
    # Node 1 is the holder, and node 2 passes tunnels on to it.
    for node in (1, 2):
        channel = grpc.secure_channel(f"{site.machines[node].address}:{lab.HTTP}", trust, options)
        hello, foreign = (field(2, start(join(channel, token))) for token in (own, other))
        for token, frames, expected in [
            (reader, [hello], "PERMISSION_DENIED"),
            (site.info["admin_token"], [hello], "PERMISSION_DENIED"),
            (other, [foreign], "No node holds"),
            (own, [field(2, start(0, BOOT + 1))], "needs a worker that holds a lease"),
            (own, [], "first frame"),
            (own, [hello, b"\x08\x01"], "malformed frame"),
            (own, [hello, b"\xff\xff\xff"], ""),
        ]:
            found = outcome(channel, token, *frames, OPEN)
            expect(expected in found and SET_1 not in found, f"{frames} got {found!r}")
        seen = site.partner.take_sources()
        expect(not seen, f"a refused caller has reached the partner from {seen}")
        found = outcome(channel, own, hello, OPEN)
        expect(SET_1 in found, f"a live worker got {found!r}")
        site.expect_sources(SET_1)
        channel.close()

"""Functions that report how sockets behave in a job, and how fast they are."""

import asyncio
import ctypes
import errno
import os
import select
import signal
import socket
import statistics
import struct
import subprocess
import sys
import time
from collections.abc import Callable

import bessemer

SERVER = "198.51.100.10"
SOURCE_PORT, COUNT_PORT, SEND_PORT, CLOSED_PORT, SILENT_PORT = 70, 71, 72, 73, 74
IO_URING_SETUP = 425
PRINT_SOURCE = f"import socket; print(socket.create_connection({SERVER, SOURCE_PORT}).recv(99))"


def outcome(action: Callable[[], object]) -> object:
    try:
        return action()
    except OSError as error:
        return errno.errorcode.get(error.errno or 0, type(error).__name__)


@bessemer.task
def source(host: str = SERVER, port: int = SOURCE_PORT, timeout: float | None = 20) -> object:
    """What the server sees, or the name of the error. With a timeout, `connect` is nonblocking."""

    def ask() -> str:
        with socket.create_connection((host, port), timeout) as connection:
            return connection.recv(99).decode()

    return outcome(ask)


@bessemer.task
def receive(marker: str) -> object:
    """Creates the file `marker` once it is connected to a server that sends nothing."""
    with socket.create_connection((SERVER, COUNT_PORT)) as connection:
        open(marker, "w").close()
        return outcome(lambda: connection.recv(1).decode())


@bessemer.task
def upload(port: int, size: int) -> None:
    with socket.create_connection((SERVER, port)) as connection:
        connection.sendall(bytes(size))


@bessemer.task
def wait_for(path: str) -> int:
    while not os.path.exists(path):
        time.sleep(0.05)
    return os.getpid()


@bessemer.task
def fail() -> None:
    raise ValueError("its own fault")


def half_close() -> int:
    with socket.create_connection((SERVER, COUNT_PORT)) as connection:
        connection.sendall(bytes(3_000_000))
        connection.shutdown(socket.SHUT_WR)
        return int(connection.recv(99))


def options() -> list[object]:
    with socket.socket() as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("qq", 0, 50_000))
        connection.connect((SERVER, COUNT_PORT))
        return [
            list(connection.getpeername()),
            os.get_inheritable(connection.fileno()),
            outcome(lambda: connection.recv(1)),
            # As after any nonblocking connect, the first repetition only reports its success.
            [outcome(lambda: connection.connect((SERVER, COUNT_PORT))) for _ in range(2)][-1],
        ]


def in_progress() -> list[object]:
    with socket.socket() as connection:
        connection.setblocking(False)
        codes = [connection.connect_ex((SERVER, SILENT_PORT)) for _ in range(2)]
        return [*map(errno.errorcode.get, codes), any(select.select([], [connection], [], 0.3))]


def interrupted() -> object:
    def interrupt(*_: object) -> None:
        raise InterruptedError

    previous = signal.signal(signal.SIGUSR1, interrupt)
    with subprocess.Popen(["sh", "-c", f"sleep 0.3; kill -USR1 {os.getpid()}"]):
        found = outcome(lambda: socket.socket().connect((SERVER, SILENT_PORT)))
    signal.signal(signal.SIGUSR1, previous)
    return found


def io_uring() -> str:
    ctypes.CDLL(None, use_errno=True).syscall(IO_URING_SETUP, 1, ctypes.create_string_buffer(120))
    return errno.errorcode.get(ctypes.get_errno(), "allowed")


async def many() -> list[str]:
    async def ask() -> str:
        reader, writer = await asyncio.open_connection(SERVER, SOURCE_PORT)
        seen = await reader.read()
        writer.close()
        return seen.decode()

    return sorted(set(await asyncio.gather(*(ask() for _ in range(100)))))


@bessemer.task
def sockets() -> dict[str, object]:
    to = (SERVER, SOURCE_PORT)
    return {
        "blocking": source(timeout=None),
        "nonblocking": source(),
        "mapped": source(f"::ffff:{SERVER}"),
        "asyncio": asyncio.run(many()),
        "child": subprocess.check_output([sys.executable, "-c", PRINT_SOURCE], text=True)[2:-2],
        "refused": [source(port=CLOSED_PORT), source(port=CLOSED_PORT, timeout=None)],
        "in_progress": in_progress(),
        "interrupted": interrupted(),
        "half_close": half_close(),
        "options": options(),
        "ipv6": source("2001:db8:e::10"),
        "fast_open": outcome(lambda: socket.socket().sendto(b"x", socket.MSG_FASTOPEN, to)),
        "io_uring": io_uring(),
    }


@bessemer.task
def measure(connections: int, megabytes: int) -> dict[str, float]:
    times = []
    for _ in range(connections):
        began = time.perf_counter()
        source()
        times.append(time.perf_counter() - began)
    found, block = {"connect_ms": statistics.median(times) * 1e3}, bytearray(1_000_000)
    with socket.create_connection((SERVER, COUNT_PORT)) as connection:
        began = time.perf_counter()
        for _ in range(megabytes):
            connection.sendall(block)
        connection.shutdown(socket.SHUT_WR)
        if int(connection.recv(99)) != megabytes * len(block):
            raise ConnectionError("The server has not received the whole upload.")
        found["upload_mb_s"] = megabytes / (time.perf_counter() - began)
    with socket.create_connection((SERVER, SEND_PORT)) as connection:
        began, left = time.perf_counter(), megabytes * len(block)
        while left > 0:
            if not (received := connection.recv_into(block)):
                raise ConnectionError("The download has ended early.")
            left -= received
        found["download_mb_s"] = megabytes / (time.perf_counter() - began)
    return found


if __name__ == "__main__":
    bessemer.serve([source])

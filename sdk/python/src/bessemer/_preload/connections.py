"""Takes the parent's connections away from a task process, which could read another's responses.

The descriptor of each one is replaced with a connection that has been reset. Most pools and clients
then reconnect. Any other use fails, and `explaining` adds the cause to the error.
Invariant: nothing here reads from, writes to or reconfigures a socket that the parent has.
"""

from __future__ import annotations

# This module precedes the application, so these are not the replacements of gevent or eventlet.
import _socket
import contextlib
import logging
import os
import socket
import stat
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from select import POLLERR, POLLIN, poll
from typing import Any

CONNECT_SECONDS_MAX = 2
# The place of `tcpi_bytes_received` in Linux's `struct tcp_info`.
BYTES_RECEIVED = slice(128, 136)
COPIED_OPTIONS = (socket.IPPROTO_TCP, socket.TCP_NODELAY), (socket.SOL_SOCKET, socket.SO_KEEPALIVE)
# Drivers share no base class, but follow these names of Python, the DB-API and SQLAlchemy.
CONNECTION_ERRORS = {
    *("ConnectionError", "SSLError"),
    *("InterfaceError", "OperationalError", "PendingRollbackError"),
}

Sockets = dict[int, int]
"""The inode of each descriptor that is a socket."""


@dataclass(eq=False)
class Reset:
    """The replacement of a connection. The first read or write takes its pending error."""

    peer: str
    socket: _socket.socket

    def is_used(self) -> bool:
        poller = poll()
        poller.register(self.socket, POLLERR)
        return not any(events & POLLERR for _, events in poller.poll(0))


resets: list[Reset] = []


def open_sockets() -> Sockets:
    found = {}
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):  # The listing has its own descriptor.
            if stat.S_ISSOCK((status := os.fstat(descriptor)).st_mode):
                found[descriptor] = status.st_ino
    return found


class Inheritance:
    """Finds the sockets that a fork inherits from the application. Create it before the import."""

    def __init__(self) -> None:
        # The worker's own, such as an output that leads to the system's journal.
        self.given = set(open_sockets().values())
        self.is_forking = False
        self.sockets: Sockets = {}
        # As the first handler, it sees none of the connections that the application's ones open.
        os.register_at_fork(after_in_child=self.record)

    def fork(self) -> int:
        self.is_forking = True
        try:
            return os.fork()
        finally:
            self.is_forking = False

    def record(self) -> None:
        if self.is_forking:
            found = open_sockets().items()
            self.sockets = {number: inode for number, inode in found if inode not in self.given}


def disconnect(inherited: Sockets) -> None:
    """Call it in a task process, with the sockets that the application had open at the fork."""
    # An after-fork handler may have closed one, and opened its own under the same number.
    descriptors = {descriptor for descriptor, _ in inherited.items() & open_sockets().items()}
    with contextlib.ExitStack() as stack:
        streams = [stack.enter_context(borrow(one)) for one in descriptors - log_descriptors()]
        streams = [one for one in streams if option(one, socket.SO_TYPE) == socket.SOCK_STREAM]
        networked = [one for one in streams if one.family in (socket.AF_INET, socket.AF_INET6)]
        ports = {one.getsockname()[1] for one in networked if option(one, socket.SO_ACCEPTCONN)}
        for stream in streams:
            if not (peer := peer_of(stream)):
                continue
            is_outgoing = stream in networked and stream.getsockname()[1] not in ports
            own = reconnect(stream, peer) if is_outgoing and is_silent(stream) else None
            if own:
                stack.callback(own.close)
            else:
                own = reset_socket()
                resets.append(Reset(describe(peer), own))
            descriptor = stream.fileno()
            os.set_blocking(own.fileno(), os.get_blocking(descriptor))
            os.dup2(own.fileno(), descriptor, os.get_inheritable(descriptor))


def log_descriptors() -> set[int]:
    """Log handlers only write, so they can share a socket, unless it has the state of TLS."""
    handlers = filter(None, (reference() for reference in vars(logging)["_handlerList"]))
    values = [value for handler in handlers for value in vars(handler).values()]
    return {value.fileno() for value in values if type(value) is socket.socket}


@contextlib.contextmanager
def borrow(descriptor: int) -> Iterator[_socket.socket]:
    # Without the flag, Python would apply its default timeout, which also affects the parent.
    borrowed = _socket.socket(-1, socket.SOCK_STREAM | socket.SOCK_NONBLOCK, -1, descriptor)
    try:
        yield borrowed
    finally:
        borrowed.detach()


def option(stream: _socket.socket, name: int) -> int:
    return stream.getsockopt(socket.SOL_SOCKET, name)


def peer_of(stream: _socket.socket) -> Any:
    """It is empty for a listener, and for a socket pair, which is made for sharing with forks."""
    try:
        return stream.getpeername()
    except OSError:
        return None


def describe(peer: Any) -> str:
    if not isinstance(peer, tuple):
        return os.fsdecode(peer).replace("\0", "@")
    host, port = peer[:2]
    return f"[{host}]:{port}" if ":" in str(host) else f"{host}:{port}"


def is_silent(stream: _socket.socket) -> bool:
    """A connection that has received nothing has had no handshake, so a new one can replace it."""
    try:
        info = stream.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, BYTES_RECEIVED.stop)
    except OSError:
        return False
    return info[BYTES_RECEIVED] == bytes(8)


def reconnect(stream: _socket.socket, peer: Any) -> _socket.socket | None:
    own = _socket.socket(stream.family)
    try:
        for name in COPIED_OPTIONS:
            own.setsockopt(*name, stream.getsockopt(*name))
        own.settimeout(CONNECT_SECONDS_MAX)
        own.connect(peer)
    except OSError:
        own.close()
        return None
    return own


def reset_socket() -> _socket.socket:
    """Linux resets the connections that a listener has not accepted when it closes."""
    client = _socket.socket()
    with contextlib.closing(_socket.socket()) as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        client.connect(listener.getsockname())
        wait_for(listener, POLLIN)
    wait_for(client, POLLERR)
    return client


def wait_for(stream: _socket.socket, events: int) -> None:
    poller = poll()
    poller.register(stream, events)
    poller.poll(CONNECT_SECONDS_MAX * 1000)


@contextlib.contextmanager
def explaining(_call: object = None) -> Iterator[None]:
    """Names the parent's connections in an error that their use may have caused.

    The error keeps its type, on which retries depend. After the first use, a driver only reports
    that its connection is closed, so every later error about a connection is explained too.
    """
    unused = [one for one in resets if not one.is_used()]
    try:
        yield
    except Exception as error:
        is_related = any(kind.__name__ in CONNECTION_ERRORS for kind in type(error).__mro__)
        if peers := {one.peer for one in (resets if is_related else unused) if one.is_used()}:
            amend(error, explanation(" and ".join(sorted(peers))))
        raise


def explanation(peers: str) -> str:
    is_celery = "bessemer.celery._entry" in sys.modules
    place = "a receiver of worker_process_init or " if is_celery else ""
    return (
        f"This process used a connection to {peers} that was opened before the process was "
        "forked. Processes that share a connection read each other's responses, so it was "
        f"closed. Open it in {place}a bessemer.hooks.on_start hook instead."
    )


def amend(error: Exception, text: str) -> None:
    """A note would be missing from the message, which is all that a task's caller sees."""
    if text in str(error):
        return
    if isinstance(error, OSError) and error.strerror:
        error.strerror += f"\n{text}"
    if error.args and isinstance(error.args[-1], str):
        error.args = (*error.args[:-1], f"{error.args[-1]}\n{text}")
    else:
        print(f"[bessemer] {text}", file=sys.stderr)

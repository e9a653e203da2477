"""HTTP/1.1 with keep-alive. The standard library has no client that works with asyncio.

An idle connection belongs to no thread or event loop, and is never used by a forked child. The pool
takes no lock, because a child could inherit it locked.
"""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
import time
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar
from urllib.parse import urlsplit

from ._errors import ConfigurationError
from ._io import Io

T = TypeVar("T")

CONNECT_SECONDS_MAX = 3
IDLE_SECONDS_MAX = 30
IDLE_CONNECTIONS_MAX = 64
RESPONSE_BYTES_MAX = 64 << 20
READ_BYTES = 64 << 10


class Response(NamedTuple):
    status: int
    headers: dict[str, str]
    body: bytes
    value: Any = None
    """What the operation returns, once the client has accepted the response."""


class Connection:
    """Serves one request at a time. After an exception it must be closed."""

    io: Io
    deadline: float
    address: Any

    def __init__(self, sock: socket.socket) -> None:
        self.socket = sock
        self.buffer = bytearray()
        self.received = 0
        self.pid = os.getpid()
        self.reusable_until = 0.0

    def __del__(self) -> None:
        self.socket.close()

    async def open(self, address: Any, host: str, tls: ssl.SSLContext | None) -> None:
        self.address = address
        self.socket.setblocking(False)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            self.socket.connect(address)
        except (BlockingIOError, InterruptedError):  # Its error number depends on the system.
            await self.io.ready(self.socket, True, self.deadline)
            if status := self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(status, os.strerror(status)) from None
        if tls:
            self.socket = tls.wrap_socket(
                self.socket, server_hostname=host, do_handshake_on_connect=False
            )
            await self.when_ready(self.socket.do_handshake)

    def is_reusable(self) -> bool:
        """A request on a connection that the node has closed would have an unknown outcome."""
        if self.pid != os.getpid() or time.monotonic() > self.reusable_until:
            return False
        try:
            self.socket.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
        return False

    async def when_ready(self, call: Callable[..., T], *args: object, write: bool = False) -> T:
        while True:
            try:
                return call(*args)
            except BlockingIOError:
                pass
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
                write = isinstance(error, ssl.SSLWantWriteError)
            await self.io.ready(self.socket, write, self.deadline)

    async def receive(self) -> None:
        data = await self.when_ready(self.socket.recv, READ_BYTES)
        if not data:
            raise EOFError("the connection was closed")
        self.buffer += data
        self.received += len(data)
        if self.received > RESPONSE_BYTES_MAX:
            raise ValueError("the response is too large")

    async def read(self, count: int) -> bytes:
        while len(self.buffer) < count:
            await self.receive()
        data = bytes(self.buffer if count == len(self.buffer) else self.buffer[:count])
        del self.buffer[:count]
        return data

    async def read_until(self, end: bytes) -> str:
        while (index := self.buffer.find(end)) < 0:
            await self.receive()
        return (await self.read(index + len(end)))[:index].decode("latin-1")

    async def read_head(self) -> list[str]:
        """The lines of the final response, after any with status 1xx."""
        while True:
            head = await self.read_until(b"\r\n\r\n")
            if not head.startswith("HTTP/1."):
                raise ValueError("the response is not HTTP")
            if head[9:10] != "1":
                return head.split("\r\n")

    async def read_body(self, headers: dict[str, str]) -> bytes:
        if "transfer-encoding" in headers:
            chunks = []
            while size := int((await self.read_until(b"\r\n")).partition(";")[0], 16):
                chunks.append((await self.read(size + 2))[:size])
            while await self.read_until(b"\r\n"):
                pass
            return b"".join(chunks)
        if "content-length" in headers:
            return await self.read(int(headers["content-length"]))
        with contextlib.suppress(EOFError):
            while True:
                await self.receive()
        return await self.read(len(self.buffer))

    async def exchange(self, io: Io, request: bytes, deadline: float) -> Response:
        """Raises OSError, EOFError or ValueError if no complete response arrives."""
        self.io, self.deadline, self.received, self.reusable_until = io, deadline, 0, 0
        unsent = memoryview(request)
        try:
            while unsent:
                if count := await self.when_ready(self.socket.send, unsent, write=True):
                    unsent = unsent[count:]
                else:  # gevent's TLS socket returns 0 where others raise SSLWantWriteError.
                    await io.ready(self.socket, True, deadline)
        except (ConnectionError, ssl.SSLEOFError):
            pass  # A node may respond and close before it has read an oversized body.
        await io.ready(self.socket, False, deadline)
        first, *lines = await self.read_head()
        headers = {}
        for line in lines:
            name, _, value = line.partition(":")
            headers[name.lower()] = value.strip()
        response = Response(int(first[9:12]), headers, await self.read_body(headers))
        closes = first[7] == "0" or headers.get("connection", "").lower() == "close"
        if not (closes or unsent or self.buffer or response.status in (408, 413)):
            self.reusable_until = time.monotonic() + IDLE_SECONDS_MAX
        return response


class Node:
    """One URL, and its idle connections."""

    def __init__(self, url: str, ca_file: str | None) -> None:
        try:
            parts = urlsplit(url if "://" in url else f"http://{url}")
            self.port = parts.port or (443 if parts.scheme == "https" else 80)
            self.host = (parts.hostname or "").encode("idna").decode()
            extra = parts.path.strip("/") or parts.query or "@" in parts.netloc
            is_valid = parts.scheme in ("http", "https") and self.host and not extra
        except ValueError:
            is_valid = False
        if not is_valid:
            # The user's part of a URL may be a token.
            shown = "***@" + url.rpartition("@")[2] if "@" in url else url
            raise ConfigurationError(
                f"The URL {shown!r} is not https://host:port or http://host:port."
            )
        self.url, self.authority = url, parts.netloc
        self.uses_tls, self.ca_file = parts.scheme == "https", ca_file
        self.tls: ssl.SSLContext | None = None
        self.idle: list[Connection] = []
        self.failed_at: dict[Any, float] = {}
        """When each address of the host last failed. The most recent failure is tried last."""
        try:
            self.load_ca()
        except OSError as error:
            raise ConfigurationError(f"Cannot use the CA file {ca_file}: {error}") from None

    def load_ca(self) -> None:
        if self.uses_tls and self.ca_file:
            with open(self.ca_file, encoding="ascii", errors="ignore") as file:
                # Empty text would select the system's CAs.
                self.tls = ssl.create_default_context(cadata=file.read() + "\n")
        elif self.uses_tls:
            self.tls = ssl.create_default_context()

    async def connect(self, io: Io, deadline: float) -> Connection:
        """Raises OSError, and has then sent no request."""
        with contextlib.suppress(IndexError):
            while not (connection := self.idle.pop()).is_reusable():
                connection.socket.close()
            return connection
        failure = OSError("the host has no address")
        found = await io.resolve(self.host, self.port, deadline)
        self.failed_at = failed_at = {one[4]: self.failed_at.get(one[4], 0) for one in found}
        for family, kind, protocol, _, address in sorted(found, key=lambda one: failed_at[one[4]]):
            try:
                with contextlib.ExitStack() as on_failure:
                    connection = Connection(socket.socket(family, kind, protocol))
                    on_failure.callback(self.release, connection)
                    connection.io = io
                    connection.deadline = min(deadline, time.monotonic() + CONNECT_SECONDS_MAX)
                    await connection.open(address, self.host, self.tls)
                    on_failure.pop_all()
                return connection
            except ssl.SSLCertVerificationError as error:
                self.load_ca()  # It may have been rotated.
                failure = OSError(f"TLS failed: {error.verify_message}; check BESSEMER_CA_FILE")
            except OSError as error:
                failure = error
            self.avoid(address)
            if time.monotonic() >= deadline:
                break
        raise failure

    def avoid(self, address: Any) -> None:
        """Makes new connections prefer the host's other addresses."""
        self.failed_at[address] = time.monotonic()

    def release(self, connection: Connection) -> None:
        if connection.reusable_until and len(self.idle) < IDLE_CONNECTIONS_MAX:
            self.idle.append(connection)
        else:
            connection.socket.close()

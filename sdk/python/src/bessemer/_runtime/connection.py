"""The frames of the worker protocol, which docs/reference/worker-protocol.md specifies."""

from __future__ import annotations

import contextlib
import socket
import threading
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    # The kind, the attempt's id, the metadata and the body.
    Frame = tuple[str, str, bytes, bytes]

VERSION = "1"
# The optional parts of the protocol that a session supports, for its `hello`.
FEATURES = ["ping", "leftovers"]
HEAD_BYTES_MAX = 1024
LOG_FRAME_BYTES_MAX = 1 << 20


class Disconnected(Exception):
    """The session has ended without the frame `retire`."""


class Refused(Disconnected):
    """The other side does not accept this process, or is not a worker."""


def encode_frame(kind: str, request_id: str, body: bytes) -> bytes:
    return f"{kind} {request_id} {len(body)}\n".encode() + body


class Connection:
    """Any thread may send, and one thread at a time may receive."""

    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb", 64 << 10)
        self.lock = threading.RLock()  # A finalizer may print during a send.
        # Set when the process abandons its tasks, so that their interruptions are not reported.
        self.is_muted = False

    def receive(self) -> Frame:
        try:
            head = self.reader.readline(HEAD_BYTES_MAX)
            if head:
                kind, request_id, meta_bytes, body_bytes = head.decode().split()
                meta, body = self.reader.read(int(meta_bytes)), self.reader.read(int(body_bytes))
                if len(meta) + len(body) == int(meta_bytes) + int(body_bytes):
                    return kind, request_id, meta, body
        except ValueError:
            raise Refused(f"Expected a frame of a worker, but received {head[:80]!r}.") from None
        except OSError as error:
            raise Disconnected(f"The connection to the worker failed: {error}.") from None
        raise Disconnected("The worker closed the connection.")

    def send(self, kind: str, request_id: str, body: bytes = b"") -> None:
        self.write(encode_frame(kind, request_id, body))

    def send_log(self, request_id: str, data: bytes) -> None:
        for start in range(0, len(data), LOG_FRAME_BYTES_MAX):
            self.send("log", request_id, data[start : start + LOG_FRAME_BYTES_MAX])

    def write(self, frames: bytes) -> None:
        with self.lock:
            try:
                if not self.is_muted:
                    self.socket.sendall(frames)
            except ConnectionError:
                # The next `receive` reports the failure, and may first read the worker's reason.
                self.is_muted = True

    def close(self) -> None:
        """Also ends a `receive` or a `send` that is blocked in another thread."""
        self.is_muted = True
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        with self.lock:
            self.socket.close()

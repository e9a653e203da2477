"""A scriptable HTTP receiver on loopback, for tests of push queues.

    receiver = self.enterContext(Receiver())
    receiver.script("/flaky", 500, 500, 200)  # one per request; the last one repeats
    ...subscribe receiver.url("/flaky") on a node that was started with **ALLOW_LOOPBACK...
    first, second, third = receiver.wait("/flaky", 3)

A step is a status, a `Reply`, or a function that takes the `Request` and returns one of these. A
function that returns None has dealt with `request.connection` itself, as `hang`, `reset`, `drip`
and `flood` do. A path without a script answers 200. Everything ends when the receiver is closed.
"""

import collections
import contextlib
import dataclasses
import email.message
import http.server
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable
from typing import Self

from testkit.wait import wait_until

# Node configuration without which no receiver here can be reached.
ALLOW_LOOPBACK = {"push_allow_networks": ["127.0.0.0/8"]}
# No step holds a connection for longer.
HOLD_S = 120


@dataclasses.dataclass
class Reply:
    status: int = 200
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    body: bytes = b""
    delay_s: float = 0


@dataclasses.dataclass
class Request:
    method: str
    path: str  # with the query
    headers: email.message.Message  # ignores the case of names
    body: bytes
    at: float  # time.monotonic() on arrival
    connection: socket.socket
    closing: threading.Event  # set when the receiver is closed

    @property
    def text(self) -> str:
        return self.body.decode()


Step = int | Reply | Callable[[Request], int | Reply | None]


def hang(request: Request) -> None:
    """Never responds. Returns when the sender gives up."""
    request.connection.recv(1)


def reset(request: Request) -> None:
    request.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def drip(start: bytes) -> Step:
    """Sends `start`, and then ten bytes a second."""

    def step(request: Request) -> None:
        request.connection.sendall(start)
        for _ in range(HOLD_S * 10):
            if request.closing.wait(0.1):
                return
            request.connection.sendall(b"x")

    return step


def flood(start: bytes, megabytes: int, sent: list[int]) -> Step:
    """Sends `start` and then filler, and appends to `sent` how many megabytes were accepted."""

    def step(request: Request) -> None:
        count = 0
        with contextlib.suppress(OSError):
            request.connection.sendall(start)
            while count < megabytes:
                request.connection.sendall(b"x" * 1_000_000)
                count += 1
        sent.append(count)

    return step


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    timeout = HOLD_S
    disable_nagle_algorithm = True
    server: "Receiver"

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        at, closing = time.monotonic(), self.server.closing
        request = Request(self.command, self.path, self.headers, body, at, self.connection, closing)
        reply = self.server.run_step(request)
        if reply is None:
            self.close_connection = True
            return
        self.send_response(reply.status)
        for name, value in {"Content-Length": str(len(reply.body)), **reply.headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(reply.body)

    do_GET = do_POST

    def log_message(self, *_: object) -> None:
        pass


class Receiver(http.server.ThreadingHTTPServer):
    """Serves while it is used as a context manager. With `tls`, it serves HTTPS."""

    request_queue_size = 512

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.port: int = self.server_address[1]
        self.closing = threading.Event()
        self.connections = 0  # accepted so far
        self.most_at_once: dict[str, int] = collections.defaultdict(int)  # by path
        self._tls = tls
        self._lock = threading.Lock()
        self._open: set[socket.socket] = set()
        self._at_once: dict[str, int] = collections.defaultdict(int)
        self._scripts: dict[str, list[Step]] = {}
        self._requests: dict[str, list[Request]] = collections.defaultdict(list)

    def url(self, path: str = "/", host: str = "127.0.0.1") -> str:
        return f"{'https' if self._tls else 'http'}://{host}:{self.port}{path}"

    def script(self, path: str, *steps: Step) -> str:
        """Sets the steps for the next requests to `path`, and returns its URL."""
        with self._lock:
            self._scripts[path] = list(steps)
        return self.url(path)

    def requests(self, path: str = "/") -> list[Request]:
        """In order of arrival. `path` has no query."""
        with self._lock:
            return list(self._requests[path])

    def bodies(self, path: str = "/") -> list[str]:
        return [request.text for request in self.requests(path)]

    def wait(self, path: str, count: int = 1, seconds: float = 60) -> list[Request]:
        """All requests to `path`, once there are at least `count`."""
        what = f"{count} requests to {path}"
        wait_until(what, seconds, lambda: len(self.requests(path)) >= count, 0.01)
        return self.requests(path)

    def run_step(self, request: Request) -> Reply | None:
        path = request.path.partition("?")[0]
        with self._lock:
            self._requests[path].append(request)
            steps = self._scripts.get(path, [200])
            step = steps.pop(0) if len(steps) > 1 else steps[0]
            self._at_once[path] += 1
            self.most_at_once[path] = max(self.most_at_once[path], self._at_once[path])
        try:
            reply = step(request) if callable(step) else step
            reply = Reply(reply) if isinstance(reply, int) else reply
            if reply is not None and reply.delay_s:
                self.closing.wait(reply.delay_s)
            return reply
        finally:
            with self._lock:
                self._at_once[path] -= 1

    def process_request_thread(self, connection: socket.socket, address: object) -> None:
        """Closes without a shutdown, so that `reset` sends only an RST."""
        with self._lock:
            self.connections += 1
        connection.settimeout(HOLD_S)
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            stack.enter_context(connection)
            if self._tls:
                connection = stack.enter_context(
                    self._tls.wrap_socket(connection, server_side=True)
                )
            self._open.add(connection)
            stack.callback(self._open.discard, connection)
            _Handler(connection, address, self)

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.closing.set()
        self.shutdown()
        for connection in self._open.copy():
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        self.server_close()


@contextlib.contextmanager
def refusing_url():
    """The URL of a loopback port that is bound but not listening, so it refuses connections."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}/"

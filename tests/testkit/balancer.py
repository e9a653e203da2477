"""A TCP load balancer without health checks, behind which a node can go silent."""

import contextlib
import socket
import threading
from collections.abc import Callable

CONNECT_TIMEOUT_S = 5


class Balancer:
    """Forwards connections on loopback to `target`, until it is closed.

    `target` is `HOST:PORT`, or a function that returns that for each new connection.
    """

    def __init__(self, target: str | Callable[[], str], scheme: str = "http") -> None:
        self.target = target
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"{scheme}://127.0.0.1:{self.listener.getsockname()[1]}"
        self.connections: list[tuple[socket.socket, socket.socket]] = []
        self.lock = threading.Lock()
        self.silent_count = 0
        threading.Thread(target=self.accept, daemon=True).start()

    def silence(self, new_connections: int) -> None:
        """All open connections, and so many new ones, swallow their traffic without a reset."""
        self.silent_count = len(self.connections) + new_connections

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                threading.Thread(target=self.connect, args=[client], daemon=True).start()

    def connect(self, client: socket.socket) -> None:
        host, port = (self.target() if callable(self.target) else self.target).split(":")
        try:
            server = socket.create_connection((host, int(port)), CONNECT_TIMEOUT_S)
        except OSError:
            client.close()
            return
        server.settimeout(None)
        with self.lock:
            number = len(self.connections)
            self.connections.append((client, server))
        threading.Thread(target=self.forward, args=[number, server, client], daemon=True).start()
        self.forward(number, client, server)

    def forward(self, number: int, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if number >= self.silent_count:
                    sink.sendall(data)
        with contextlib.suppress(OSError):
            if number >= self.silent_count:
                sink.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        for one in [self.listener, *(end for ends in self.connections for end in ends)]:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()

"""A TCP proxy on loopback that delays data, for `jobs.py`. It needs neither root nor netem.

As a script, `SECONDS LISTEN_PORT:TARGET_PORT...` delays each direction by SECONDS until SIGTERM.
"""

import collections
import contextlib
import http.client
import os
import pathlib
import select
import socket
import statistics
import sys
import time
import urllib.parse
from collections.abc import Iterator

import testkit as clusters

HOST = "127.0.0.1"
PROBES = 100


def forward(delay_s: float, ports: dict[int, int]) -> None:
    """One thread serves all connections, so each peer must keep reading."""
    targets = {socket.create_server((HOST, port)): target for port, target in ports.items()}
    others: dict[socket.socket, socket.socket] = {}
    # In the order in which it is due. Empty data closes its receiver.
    delayed: collections.deque[tuple[float, socket.socket, bytes]] = collections.deque()

    def accept(listener: socket.socket) -> None:
        client, server = listener.accept()[0], socket.create_connection((HOST, targets[listener]))
        for end, other in (client, server), (server, client):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            others[end] = other

    def receive(source: socket.socket) -> None:
        data = b""
        with contextlib.suppress(OSError):
            data = source.recv(1 << 16)
        due, sink = time.monotonic() + delay_s, others[source]
        delayed.append((due, sink, data))
        if not data:
            delayed.append((due, source, data))
            del others[source], others[sink]

    print("ready", flush=True)
    while True:
        # `poll` and `epoll` would round the timeout up to a millisecond.
        timeout = max(0, delayed[0][0] - time.monotonic()) if delayed else None
        for ready in select.select([*targets, *others], [], [], timeout)[0]:
            if ready in targets:
                accept(ready)
            elif ready in others:
                receive(ready)
        while delayed and delayed[0][0] <= time.monotonic():
            _, sink, data = delayed.popleft()
            with contextlib.suppress(OSError):
                if data:
                    sink.sendall(data)
                else:
                    sink.close()


def request_ms(url: str) -> float:
    """The median time of a node's cheapest request."""
    connection, samples = http.client.HTTPConnection(url.removeprefix("http://"), timeout=30), []
    with contextlib.closing(connection):
        for _ in range(PROBES):
            began = time.monotonic()
            connection.request("GET", "/livez")
            connection.getresponse().read()
            samples.append((time.monotonic() - began) * 1000)
    return statistics.median(samples)


@contextlib.contextmanager
def running(urls: list[str], round_trip_s: float, log: pathlib.Path) -> Iterator[list[str]]:
    """Gives a delayed URL for each of `urls`."""
    ports = dict(enumerate(urls, clusters.free_ports(len(urls))))
    routes = [f"{port}:{urllib.parse.urlsplit(url).port}" for port, url in ports.items()]
    with clusters.spawn(sys.executable, __file__, round_trip_s / 2, *routes, log=log) as proxy:
        try:
            # Under the benchmark's batch policy, it would wait for a busy core and be late.
            os.sched_setscheduler(proxy.pid, os.SCHED_OTHER, os.sched_param(0))
            clusters.wait_until(f"{log} says ready", 30, lambda: log.read_text() == "ready\n")
            yield [f"http://{HOST}:{port}" for port in ports]
        finally:
            proxy.terminate()


if __name__ == "__main__":
    pairs = (route.split(":") for route in sys.argv[2:])
    forward(float(sys.argv[1]), {int(port): int(target) for port, target in pairs})

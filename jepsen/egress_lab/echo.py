"""The echo server: answers with the client's address, and records who came from where and when.

| port | protocol |
|---|---|
| 7, 8 | lines of `PROJECT KIND TASK ATTEMPT`, each answered with the source address |
| 80 | HTTP: `POST /push/PROJECT` is recorded; every response's body is the source address |
| 53 | DNS: a query for `PROJECT.dns.TASK.ATTEMPT.test` is recorded, and gets NXDOMAIN |

Times are the kernel's arrival times, so a slow thread cannot move a packet past a reassignment.
"""

import contextlib
import itertools
import re
import socket
import struct
import threading
import time

from egress_lab import network
from egress_lab.checker import Sighting

PORT, OTHER_PORT = 7, 8
URL = f"http://{network.ECHO}/"
SO_TIMESTAMPNS = 35
IDLE_S = 300
LINE = re.compile(rb"([\w-]+) ([\w-]+) (\w+) (\d+)")


def receive(sock):
    """Returns bytes, their arrival time, and the sender of a datagram."""
    data, control, _, sender = sock.recvmsg(4096, socket.CMSG_SPACE(16))
    if not control:
        return data, time.time(), sender
    seconds, nanoseconds = struct.unpack("qq", control[0][2])
    return data, seconds + nanoseconds / 1e9, sender


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def listen(namespace, port):
    def create():
        options = {"family": socket.AF_INET6, "dualstack_ipv6": True, "backlog": 256}
        return socket.create_server(("::", port), **options)

    listener = network.inside(f"/run/netns/{namespace}", create)
    listener.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
    return listener


class Echo:
    """Appends to the list `sightings`. Its threads end with the process."""

    def __init__(self, sightings):
        self.sightings = sightings
        self.numbers = itertools.count(1)

    def serve_all(self, namespace):
        self.serve_lines(namespace, PORT)
        self.serve_lines(namespace, OTHER_PORT)
        background(self.accept, listen(namespace, 80), self.http)
        udp = network.inside(
            f"/run/netns/{namespace}", lambda: socket.socket(type=socket.SOCK_DGRAM)
        )
        udp.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        udp.bind((network.ECHO, 53))
        background(self.dns, udp)

    def serve_lines(self, namespace, port):
        background(self.accept, listen(namespace, port), self.lines)

    def accept(self, listener, protocol):
        def serve(connection, source):
            connection.settimeout(IDLE_S)
            # Faults break connections.
            with connection, contextlib.suppress(OSError):
                protocol(connection, source, next(self.numbers))

        while True:
            connection, peer = listener.accept()
            background(serve, connection, peer[0].removeprefix("::ffff:"))

    def note(self, line, at, source, number):
        if found := LINE.fullmatch(line):
            project, kind, task, attempt = (word.decode() for word in found.groups())
            self.sightings.append(Sighting(at, number, source, project, kind, task, int(attempt)))

    def lines(self, connection, source, number):
        rest = b""
        while True:
            data, at, _ = receive(connection)
            if not data:
                return
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                self.note(line, at, source, number)
            connection.sendall(f"{source}\n".encode() * len(lines))

    def http(self, connection, source, number):
        """Keeps connections open, so that a node's pool of them is tested too."""
        request = b""
        while True:
            data, at, _ = receive(connection)
            if not data:
                return
            request += data
            head, is_whole, body = request.partition(b"\r\n\r\n")
            length = re.search(rb"(?i)content-length: *(\d+)", head)
            if not is_whole or len(body) < int(length[1] if length else 0):
                continue
            if push := re.match(rb"POST /push/([\w-]+) ", head):
                self.note(push[1] + b" push none 0", at, source, number)
            response = f"HTTP/1.1 200 OK\r\nContent-Length: {len(source)}\r\n\r\n{source}"
            connection.sendall(response.encode())
            request = b""

    def dns(self, udp):
        while True:
            query, at, sender = receive(udp)
            labels, rest = [], query[12:]
            while rest and rest[0]:
                labels.append(rest[1 : 1 + rest[0]])
                rest = rest[1 + rest[0] :]
            self.note(b" ".join(labels[:4]), at, sender[0], next(self.numbers))
            with contextlib.suppress(OSError):
                udp.sendto(query[:2] + b"\x81\x83" + query[4:], sender)

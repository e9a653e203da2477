"""A partner's servers in the lab's "internet", and a record of every source that reaches them.

PostgreSQL and the HTTPS API admit only the addresses that they are given. The other ports are those
of `app/probes.py`.
"""

import concurrent.futures
import contextlib
import json
import pathlib
import shutil
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Sequence

import psycopg
from egress_lab import echo, network
from egress_lab.isolation import LIBC, NEW_NETWORK
from testkit import databases

NAMES = ("db.partner.test", "api.partner.test")
SOURCE_PORT, COUNT_PORT, SEND_PORT, SLOW_PORT = 70, 71, 72, 75
# The echo server at port 80 is left out, because a worker may ask it for its own address.
SLOW_S = 6
RULES = """
table ip partner {
    set sources { type ipv4_addr; flags dynamic; }
    chain input {
        type filter hook input priority 0;
        iifname "eth0" tcp dport { 70-75, 443, 5432 } tcp flags syn add @sources { ip saddr }
        tcp dport 74 drop
    }
}
"""


def serve(namespace: str, port: int, respond: Callable[[socket.socket, str], object]) -> None:
    """Calls `respond` with each connection and its source, on a thread of its own."""

    def serve_one(connection: socket.socket, source: str) -> None:
        with connection, contextlib.suppress(OSError):
            respond(connection, source)

    def accept(listener: socket.socket) -> None:
        while True:
            connection, peer = listener.accept()
            echo.background(serve_one, connection, peer[0].removeprefix("::ffff:"))

    echo.background(accept, echo.listen(namespace, port))


def send_source(connection: socket.socket, source: str) -> None:
    connection.sendall(source.encode())


def count_bytes(connection: socket.socket, _: str) -> None:
    block = bytearray(1 << 20)
    connection.sendall(b"%d" % sum(iter(lambda: connection.recv_into(block), 0)))


def send_bytes(connection: socket.socket, _: str) -> None:
    block = bytes(1 << 20)
    while True:
        connection.sendall(block)


class Database(databases.Postgres):
    def __init__(self, files: pathlib.Path, allowed: Sequence[str]) -> None:
        self.files, self.allowed = files, allowed

    def prepare(self) -> None:
        super().prepare()
        data = self.directory / "data"
        lines = [f"hostssl all all {address}/32 trust\n" for address in self.allowed]
        (data / "pg_hba.conf").write_text("".join(lines) + "local all all trust\n")
        for name in ("server.crt", "server.key"):
            shutil.chown(shutil.copy(self.files / name, data), "nobody")

    def command(self) -> list[str]:
        options = ["-h", network.ECHO, "-p", "5432", "-k", str(self.directory), "--ssl=on"]
        return super().command() + options

    def query(self, statement: str) -> list[tuple[object, ...]]:
        with psycopg.connect(host=str(self.directory), user=self.user, dbname=self.name) as session:
            cursor = session.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []


class Partner:
    """`files` gets the certificate `server.crt`. The servers end with the lab's namespaces."""

    def __init__(self, files: pathlib.Path, allowed: Sequence[str]) -> None:
        self.allowed = allowed
        # The lengths of the complete uploads to `SLOW_PORT`.
        self.uploads: list[int] = []
        names = ",".join(f"DNS:{name}" for name in NAMES)
        request = "openssl req -x509 -newkey rsa:2048 -nodes -keyout server.key -out server.crt"
        words = [*request.split(), "-subj", "/CN=partner", "-addext", f"subjectAltName={names}"]
        subprocess.run(words, cwd=files, check=True, capture_output=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(files / "server.crt", files / "server.key")
        network.run("internet", "nft", "-f", "-", text=RULES)
        serve("internet", 443, self.respond)
        serve("internet", SOURCE_PORT, send_source)
        serve("internet", COUNT_PORT, count_bytes)
        serve("internet", SEND_PORT, send_bytes)
        serve("internet", SLOW_PORT, self.read_late)
        # PostgreSQL ends with the thread that started it, so this one stays.
        self.thread = concurrent.futures.ThreadPoolExecutor(1)
        with open("/run/netns/internet") as namespace:
            self.thread.submit(LIBC.setns, namespace.fileno(), NEW_NETWORK).result()
        self.database = self.thread.submit(Database(files, allowed).__enter__).result()
        self.database.query("CREATE TABLE ledger (number integer)")

    def respond(self, connection: socket.socket, source: str) -> None:
        status = "200 OK" if source in self.allowed else "403 Forbidden"
        with self.tls.wrap_socket(connection, server_side=True) as secure:
            secure.recv(4096)
            head = f"HTTP/1.1 {status}\r\nContent-Length: {len(source)}\r\nConnection: close"
            secure.sendall(f"{head}\r\n\r\n{source}".encode())

    def read_late(self, connection: socket.socket, _: str) -> None:
        time.sleep(SLOW_S)
        with contextlib.suppress(ConnectionError), connection.makefile("rb") as file:
            self.uploads.append(len(file.read()))

    def take_sources(self) -> set[str]:
        """The sources of all connection attempts since the last call."""
        listed = json.loads(network.run("internet", "nft", "-j", "list set ip partner sources"))
        network.run("internet", "nft", "flush set ip partner sources")
        return set(listed["nftables"][1]["set"].get("elem", []))

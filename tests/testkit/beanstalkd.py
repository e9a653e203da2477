"""A raw beanstalkd connection."""

import socket
import ssl
from typing import Self

PORT = 11300


class Connection:
    """Sends bytes as they are, and reads whole replies."""

    def __init__(self, address: str, tls: ssl.SSLContext | None = None) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=30)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.file = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.file.close()
        self.socket.close()

    def send(self, line: str, body: bytes | None = None) -> None:
        self.socket.sendall(line.encode() + b"\r\n" + (b"" if body is None else body + b"\r\n"))

    def read(self) -> tuple[str, bytes | None]:
        """The reply's line, and its body if it has one. The line is empty at the end."""
        line = self.file.readline().decode().removesuffix("\r\n")
        if not line.startswith(("OK ", "RESERVED ", "FOUND ")):
            return line, None
        body = self.file.read(int(line.split()[-1]) + 2)
        assert body.endswith(b"\r\n"), (line, body)
        return line, body[:-2]

    def call(self, line: str, body: bytes | None = None) -> str:
        self.send(line, body)
        return self.read()[0]

    def try_put(self, body: bytes, priority: int = 1024, delay: int = 0, ttr: int = 600) -> str:
        return self.call(f"put {priority} {delay} {ttr} {len(body)}", body)

    def put(self, body: bytes, **options: int) -> int:
        word, _, job = self.try_put(body, **options).partition(" ")
        assert word == "INSERTED", word
        return int(job)

    def log_in(self, token: str, project: str) -> str:
        return self.try_put(f"oauth {token} {project}".encode())

    def document(self, line: str) -> str:
        self.send(line)
        reply, body = self.read()
        assert body is not None, reply
        return body.decode("ascii")

    def stats(self, line: str = "stats") -> dict[str, str]:
        return dict(item.split(": ", 1) for item in self.document(line).splitlines()[1:])

    def finish(self) -> bytes:
        """Half-closes, and returns what the server still sends. Its jobs are released by then."""
        self.socket.shutdown(socket.SHUT_WR)
        return self.file.read()

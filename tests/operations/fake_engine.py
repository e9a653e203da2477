"""A container engine's API on a Unix socket: scripted replies, in front of a real engine or none.

It answers every pull itself, so no registry is contacted.
"""

import base64
import http.client
import http.server
import json
import pathlib
import re
import socket
import socketserver
import threading
import urllib.parse
from collections.abc import Callable

UNREACHABLE = "Get https://registry/v2/: dial tcp: lookup registry: no such host"


class FakeEngine(socketserver.ThreadingUnixStreamServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, path: pathlib.Path, real: pathlib.Path | None = None) -> None:
        super().__init__(str(path), Handler)
        self.path, self.real = path, real
        # Replies by path, without the version prefix.
        self.replies: dict[str, object] = {}
        # Fields that replace those of the real engine's replies, by path.
        self.amendments: dict[str, dict] = {}
        # Of every container that was created.
        self.host_configs: list[dict] = []
        # Reports images as containerd's store does: each has a digest, which equals its id.
        self.containerd_store = False
        # Given an image and a login, puts the image on the real engine or returns an error.
        self.registry: Callable[[str, dict], str | None] = lambda image, login: UNREACHABLE
        self.pulls: list[str] = []
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()
        self.path.unlink()


class Handler(http.server.BaseHTTPRequestHandler):
    server: FakeEngine

    def log_message(self, *_: object) -> None:
        pass

    def body(self) -> bytes:
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        chunks = []
        while size := int(self.rfile.readline(), 16):
            chunks.append(self.rfile.read(size + 2)[:-2])
        self.rfile.readline()
        return b"".join(chunks)

    def forward(self, path: str, body: bytes) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection("engine")
        connection.sock = socket.socket(socket.AF_UNIX)
        try:
            connection.sock.connect(str(self.server.real))
            headers = {"Content-Type": self.headers.get("Content-Type", "application/json")}
            connection.request(self.command, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def pull(self, image: str) -> tuple[int, bytes]:
        self.server.pulls.append(image)
        login = base64.urlsafe_b64decode(self.headers.get("X-Registry-Auth", "")) or b"{}"
        error = self.server.registry(image, json.loads(login))
        reply = {"message": error} if error else {"status": "Downloaded"}
        return 500 if error else 200, json.dumps(reply).encode() + b"\n"

    def inspect(self, name: str) -> tuple[int, bytes]:
        name, _, digest = name.partition("@")
        status, reply = self.forward(f"/images/{digest or name}/json", b"")
        if status == 200:
            image = json.loads(reply)
            image["RepoDigests"] = [f"{re.sub(':[^/]*$', '', name)}@{image['Id']}"]
            image["GraphDriver"] = None
            reply = json.dumps(image).encode()
        return status, reply

    def answer(self) -> tuple[int, bytes]:
        url, body = urllib.parse.urlsplit(self.path), self.body()
        path = re.sub(r"^/v[\d.]+/", "/", urllib.parse.unquote(url.path))
        query = urllib.parse.parse_qs(url.query)
        if path in self.server.replies:
            return 200, json.dumps(self.server.replies[path]).encode()
        if path == "/images/create" and "fromImage" in query:
            return self.pull(query["fromImage"][0])
        if not self.server.real:
            return 404, b'{"message": "not found"}'
        if self.server.containerd_store and (found := re.fullmatch("/images/(.+)/json", path)):
            return self.inspect(found[1])
        status, reply = self.forward(self.path, body)
        if path == "/containers/create":
            self.server.host_configs.append(json.loads(body)["HostConfig"])
        if path in self.server.amendments:
            reply = json.dumps(json.loads(reply) | self.server.amendments[path]).encode()
        if self.server.containerd_store and re.fullmatch("/containers/.+/json", path):
            reply = json.dumps({**json.loads(reply), "GraphDriver": None}).encode()
        return status, reply

    def respond(self) -> None:
        status, reply = self.answer()
        try:
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(reply)))
            self.end_headers()
            self.wfile.write(reply)
        except ConnectionError:
            pass  # The runner has stopped.

    do_GET = do_POST = do_DELETE = respond

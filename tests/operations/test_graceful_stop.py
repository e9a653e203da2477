"""A stopping node responds to every request that it has accepted, on every protocol."""

import http.client
import json
import signal
import socket

import pytest

import grpc
import sqs_support
from beanstalkd_support import Connection, enable_beanstalkd
from testkit import ADMIN_TOKEN, ClusterTest, wait_until

BEARER = f"Bearer {ADMIN_TOKEN}"
# A PostMessagesRequest or ProduceRequest: project p, queue q, one message.
GRPC_POST = b"\x0a\x01p\x12\x01q\x1a\x03\x0a\x01x"


def response_of(connection: socket.socket) -> http.client.HTTPResponse:
    with http.client.HTTPResponse(connection) as response:
        response.begin()
        response.read()
        return response


class GracefulStop(ClusterTest):
    def start(self, count: int = 1, **config: object) -> None:
        self.create_nodes(count, runner_slots=0, beanstalkd_project="p", **config)
        enable_beanstalkd(self.nodes)
        key_file = self.directory / "encryption.key"
        key_file.write_text("5a" * 32)
        for node in self.nodes:
            node.config["encryption_key_file"] = str(key_file)
            node.start()
        self.wait_ready()
        self.create_project()
        self.node = self.leader()
        self.key = sqs_support.create_key(self.node, "p")
        self.ok(self.node.call("PUT", "/v1/projects/p/queues/q", {}))
        route = {"method": "POST", "path": "/in", "queue": "q"}
        self.ok(self.node.call("PUT", "/v1/projects/p/routes", route))

    def request(self, path: str, body: bytes, headers: dict[str, str]) -> bytes:
        headers = {"Host": self.node.http, "Content-Length": str(len(body)), **headers}
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        return f"POST {path} HTTP/1.1\r\n{lines}\r\n".encode() + body

    def posts(self) -> list[bytes]:
        """A post for each of /v1, /3, SQS and a route."""
        body, url = b'{"messages": [{"body": "x"}]}', self.node.url
        own = {"Authorization": BEARER, "Content-Type": "application/json"}
        iron = own | {"Authorization": f"OAuth {ADMIN_TOKEN}"}
        send = json.dumps({"QueueUrl": f"{url}/{self.key.account}/q", "MessageBody": "x"}).encode()
        sqs = sqs_support.sign(self.key, "POST", url, send, sqs_support.json_headers("SendMessage"))
        return [
            self.request("/v1/projects/p/queues/q/messages", body, own),
            self.request("/3/projects/p/queues/q/messages", body, iron),
            self.request("/", send, sqs),
            self.request("/r/p/in", body, own),
        ]

    def send(self, data: bytes) -> socket.socket:
        """Sends on a connection that has been used before."""
        connection = self.enterContext(Connection(self.node.http)).socket
        connection.sendall(b"GET /livez HTTP/1.1\r\n\r\n")
        response_of(connection)
        connection.sendall(data)
        return connection

    def beanstalkd(self) -> Connection:
        return self.enterContext(Connection(self.node.config["beanstalkd_listen"]))

    def test_requests_that_are_arriving_get_a_response(self) -> None:
        self.start()
        late = [(self.send(post[:at]), post[at:]) for post in self.posts() for at in (10, -1)]
        stalled = [self.send(post[:-1]) for post in self.posts()]
        idle, producer, worker, observer = self.send(b""), *(self.beanstalkd() for _ in "abc")
        producer.socket.sendall(b"put 0 0 60 2\r\na")
        worker.send("reserve-with-timeout 600")
        wait_until("it waits", 30, lambda: observer.stats()["current-waiting"] == "1")
        self.node.process.terminate()

        self.assertEqual(idle.recv(1), b"")
        for connection, rest in late:
            connection.sendall(rest)
        self.assertEqual(observer.read()[0], "")
        producer.socket.sendall(b"b\r\nput 0 0 60 1\r\nc\r\n")
        self.assertRegex(producer.file.read(), rb"^(INSERTED \d+\r\n){2}$")
        self.assertEqual(worker.file.read(), b"TIMED_OUT\r\n")
        for connection, _ in late:
            response = response_of(connection)
            self.assertEqual((response.status // 100, response.will_close), (2, True))
        self.assertEqual([response_of(each).status for each in stalled], [503, 503, 503, 500])
        self.assertEqual(self.node.process.wait(60), 0)

    @pytest.mark.nightly("long-operations")
    def test_a_short_drain_still_responds_and_releases_jobs(self) -> None:
        self.start(drain_ms_max=2000)
        holder, stalled = self.beanstalkd(), self.send(self.posts()[0][:-1])
        job = holder.put(b"x")
        holder.call("reserve")
        self.assertEqual(self.node.stop(), 0)
        self.assertEqual(response_of(stalled).status, 503)
        self.node.start()
        self.wait_ready()
        self.assertEqual(self.beanstalkd().stats(f"stats-job {job}")["state"], "ready")

    @pytest.mark.slow
    def test_requests_that_cannot_commit_get_an_error(self) -> None:
        self.start(3)
        options = [("grpc.enable_http_proxy", 0)]
        channel = self.enterContext(grpc.insecure_channel(self.node.http, options))
        call = {"metadata": [("authorization", BEARER)], "timeout": 60}
        post = channel.unary_unary("/bessemer.v1.QueueService/PostMessages")
        post(GRPC_POST, **call)
        for other in (node for node in self.nodes if node is not self.node):
            other.process.send_signal(signal.SIGSTOP)
            self.addCleanup(other.kill)
        produce = channel.unary_stream("/bessemer.v1.StreamService/Produce")
        unary, stream = post.future(GRPC_POST, **call), produce(GRPC_POST, **call)
        connections = [self.send(each) for each in self.posts()]
        # It follows the other calls on their connection.
        channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=60)
        self.node.process.terminate()

        self.assertIn("grpc-status-details-bin", dict(unary.exception().trailing_metadata()))
        self.assertRegex(next(stream), b"Unknown|NoLeader")
        for connection in connections:
            self.assertIn(response_of(connection).status, (500, 503))
        self.assertEqual(self.node.process.wait(60), 0)

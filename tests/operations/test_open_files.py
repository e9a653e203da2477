"""More connections than the limit on open files allows."""

import contextlib
import pathlib
import re
import resource
import socket
import subprocess

import pytest

import testkit

CONNECTIONS = 1050


def file_limits(pid):
    return resource.prlimit(pid, resource.RLIMIT_NOFILE)


@pytest.mark.slow
class OpenFiles(testkit.ClusterTest):
    def setUp(self):
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
        self.idle = self.enterContext(contextlib.ExitStack())

    def start_limited(self, soft, hard):
        # Small buffers and segments, so that a few posts make RocksDB and the log open files.
        (node,) = self.create_nodes(1, memtable_bytes=4 << 20, log_segment_bytes=16 << 20)
        node.program = ["prlimit", f"--nofile={soft}:{hard}", *node.program]
        node.start()
        self.wait_ready()
        self.create_project()
        return node

    def connect(self, address):
        host, port = address.split(":")
        return self.idle.enter_context(socket.create_connection((host, int(port)), timeout=30))

    def exchange(self, connection, path, body=""):
        """The status of a request on a connection that stays open; None if that is closed."""
        head = (
            f"{'POST' if body else 'GET'} {path} HTTP/1.1\r\nHost: x\r\n"
            f"Authorization: Bearer {testkit.ADMIN_TOKEN}\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        with contextlib.suppress(ConnectionError), connection.makefile("rb") as response:
            connection.sendall((head + body).encode())
            lines = list(iter(lambda: response.readline().strip().lower(), b""))
            if lines:
                length = next(line for line in lines if line.startswith(b"content-length"))
                response.read(int(length.split(b":")[1]))
                return int(lines[0].split()[1])
        return None

    def fill(self, node):
        """Opens idle client connections, and returns the status of one request on each."""
        return [self.exchange(self.connect(node.http), "/livez") for _ in range(CONNECTIONS)]

    def write_until_flushed(self, node, connection):
        state = pathlib.Path(node.config["data_dir"]) / "state"
        before = set(state.rglob("*.sst"))
        body = '{"messages": [{"body": "' + "x" * 200_000 + '"}]}'

        def flushed():
            status = self.exchange(connection, "/v1/projects/p/queues/q/messages", body)
            self.assertIn(status, (200, 201), node.log()[-2000:])
            return set(state.rglob("*.sst")) - before

        testkit.wait_until("RocksDB writes a new file", 60, flushed, pause_s=0.01)

    def test_a_low_soft_limit_is_raised_for_the_node_but_not_for_tasks(self):
        node = self.start_limited(1024, 4096)
        self.assertEqual(file_limits(node.process.pid), (4096, 4096))
        self.assertEqual(self.fill(node), [200] * CONNECTIONS)
        self.write_until_flushed(node, self.connect(node.http))

        self.ok(node.call("PUT", "/v1/projects/p/codes/c", {"command": "sh -c 'ulimit -Sn'"}))
        done = self.cli("task", "submit", "c", "--follow", "--project", "p")
        self.assertEqual((done.returncode, done.stdout.split()[-1]), (0, "1024"), done.stderr)

    def test_a_low_hard_limit_caps_connections_and_leaves_room_for_storage(self):
        node = self.start_limited(1024, 1024)
        cap = int(node.metric("bessemer_http_connections_max"))
        self.assertIn(f"lowers connections_max from 20000 to {cap}", node.log())
        writer = self.connect(node.http)
        self.assertEqual(self.exchange(writer, "/livez"), 200)
        testkit.wait_until(
            "only the writer is connected",
            30,
            lambda: node.metric("bessemer_http_connections ") == 1,
        )
        statuses = self.fill(node)
        self.assertEqual(statuses.count(200), cap - 1)
        self.assertLessEqual(set(statuses), {200, 503, None})
        for address in (node.ops, node.peer):
            for _ in range(500):
                self.connect(address)
        self.write_until_flushed(node, writer)
        self.assertIsNone(re.search("too many open files", node.log(), re.IGNORECASE))

        self.idle.close()
        self.wait_ready()

    def test_a_runner_raises_its_soft_limit(self):
        (node,) = self.create_nodes(1)
        token = self.directory / "token"
        token.write_text("the-token-of-a-runner")
        arguments = ["--nodes", node.http, "--token-file", token, "--dir", self.directory / "run"]
        runner = subprocess.Popen(
            ["prlimit", "--nofile=1000:2000", testkit.binary(), "runner", *arguments],
            stderr=subprocess.DEVNULL,
            env=testkit.own_environment() | testkit.UNISOLATED_ENV,
            preexec_fn=testkit.die_with_parent,
        )
        self.addCleanup(runner.wait)
        self.addCleanup(runner.kill)
        testkit.wait_until("a raised limit", 30, lambda: file_limits(runner.pid) == (2000, 2000))

"""The command line client during an election, and after quorum is lost."""

import concurrent.futures
import http.server
import json
import signal
import threading
import types

import pytest

import testkit


class LossyProxy(http.server.HTTPServer):
    """Forwards requests to a node, and closes the connection instead of the first response."""

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), LossyHandler)
        self.node = node
        self.keys = []


class LossyHandler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        key = self.headers["Idempotency-Key"]
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        response = self.server.node.call("POST", self.path, body, key=key)
        self.server.keys.append(key)
        if len(self.server.keys) > 1:
            text = json.dumps(response.body).encode()
            self.send_response(response.status)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

    def log_message(self, *_):
        pass


class CliRetries(testkit.ClusterTest):
    def size(self, node):
        return self.ok(node.call("GET", "/v1/projects/p/queues/q"))["size"]

    def post(self, nodes=None):
        return self.cli("queue", "post", "q", "hello", "--project", "p", nodes=nodes)

    def test_a_lost_response_is_retried_under_the_same_key(self):
        (node,) = self.start_cluster(1)
        self.create_project()
        with LossyProxy(node) as proxy:
            threading.Thread(target=proxy.serve_forever, daemon=True).start()
            done = self.post([types.SimpleNamespace(url=f"http://127.0.0.1:{proxy.server_port}")])
            proxy.shutdown()
        self.assertEqual(done.returncode, 0, done.stderr)
        first, second = proxy.keys
        self.assertEqual(first, second)
        self.assertTrue(first.startswith("bessemer-auto:"), first)
        self.assertEqual(self.size(node), 1)

    def test_messages_deleted_by_a_lost_attempt_are_an_unknown_outcome(self):
        (node,) = self.start_cluster(1)
        self.create_project()
        self.post()
        with LossyProxy(node) as proxy:
            threading.Thread(target=proxy.serve_forever, daemon=True).start()
            lossy = types.SimpleNamespace(url=f"http://127.0.0.1:{proxy.server_port}")
            done = self.cli("queue", "reserve", "q", "--delete", "--project", "p", nodes=[lossy])
            proxy.shutdown()
        self.assertEqual((done.returncode, self.size(node)), (4, 0), done.stderr)

    @pytest.mark.nightly("long-operations")
    def test_lost_quorum_is_named_and_a_command_outlasts_the_next_election(self):
        self.start_cluster(3, runner_slots=0)
        self.create_project()
        leader = self.leader()
        survivor, follower = (node for node in self.nodes if node is not leader)
        follower.stop(signal.SIGKILL)
        leader.stop(signal.SIGKILL)

        def refused():
            response = survivor.call("POST", "/v1/projects/p/queues/none/clear", {})
            return response.status == 503

        testkit.wait_until("the survivor refuses changes", 60, refused)
        # The dead nodes come last: their errors must not hide the survivor's.
        nodes = [survivor, leader, follower]
        commands = [
            ("queue", "post", "q", "never"),
            ("queue", "list"),
            ("queue", "follow", "q"),
            ("cluster", "transfer", str(survivor.id)),
        ]
        with concurrent.futures.ThreadPoolExecutor(len(commands)) as pool:
            results = pool.map(lambda it: self.cli(*it, "--project", "p", nodes=nodes), commands)
            for command, done in zip(commands, results, strict=True):
                self.assertEqual(done.returncode, 7, (command, done.stderr))
                self.assertIn("lost quorum", done.stderr, command)

            refusals = 'bessemer_http_requests_total{door="native",verb="post",status="503"}'
            before = survivor.metric(refusals)
            posting = pool.submit(self.post, nodes)
            testkit.wait_until("a retry", 60, lambda: survivor.metric(refusals) >= before + 2)
            follower.start()
            done = posting.result()
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(self.size(survivor), 1)

    @pytest.mark.nightly("long-operations")
    def test_a_cluster_that_is_down_is_unreachable(self):
        self.create_nodes(2)
        done = self.post()
        self.assertEqual(done.returncode, 8, done.stderr)
        for node in self.nodes:
            self.assertIn(node.http, done.stderr)

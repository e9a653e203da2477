"""The manual's HAProxy example tells a stopping node from a dead one."""

import concurrent.futures
import re
import shutil
import signal

import pytest

from testkit import ROOT, ClusterTest, Unknown, Unsent, free_ports, request, spawn, wait_until


@pytest.mark.nightly("long-python")
class Example(ClusterTest):
    def poll_through_haproxy(self):
        """Starts a long poll that waits on the node. Returns the future of its response."""
        if not shutil.which("haproxy"):
            self.skipTest("HAProxy is not installed")
        [self.node] = self.create_nodes(1)
        del self.node.environment["BESSEMER_DRAIN_DELAY_MS"]
        self.node.start()
        self.wait_ready()
        token, port = self.create_project(), free_ports(1)
        page = (ROOT / "docs/cluster/load-balancers.md").read_text()
        text = re.search(r"## Example: HAProxy.*?```text\n(.*?)    server ", page, re.DOTALL)[1]
        text = re.sub(r"check-ssl ca-file \S+", "", text).replace(":8080", f"127.0.0.1:{port}")
        config = self.directory / "haproxy.cfg"
        config.write_text(f"{text}    server node1 {self.node.http}\n")
        haproxy = spawn("haproxy", "-db", "-f", config, log=self.directory / "haproxy.log")
        self.addCleanup(haproxy.wait)
        self.addCleanup(haproxy.kill)

        def call(method, path, body):
            url, path = f"http://127.0.0.1:{port}", f"/v1/projects/p/queues/q{path}"
            return request(url, method, path, token, body, timeout_s=60)

        def is_created():
            try:
                return call("PUT", "", {}).status < 300
            except (Unsent, Unknown):
                return False

        wait_until("HAProxy forwards", 30, is_created)
        threads = self.enterContext(concurrent.futures.ThreadPoolExecutor(1))
        polled = threads.submit(call, "POST", "/reservations", {"wait_ms": 30_000})
        wait_until("the poll waits", 30, lambda: self.node.metric("bessemer_long_polls_waiting"))
        return polled

    def test_a_stopping_node_answers_its_open_requests(self):
        polled = self.poll_through_haproxy()
        self.node.process.terminate()
        self.assertEqual(polled.result().body["code"], "ShuttingDown")

    def test_the_connections_to_a_frozen_node_are_closed(self):
        polled = self.poll_through_haproxy()
        self.node.process.send_signal(signal.SIGSTOP)
        self.addCleanup(self.node.process.send_signal, signal.SIGCONT)
        with self.assertRaisesRegex(Unknown, "Disconnected|Reset"):
            polled.result()

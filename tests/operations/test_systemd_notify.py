"""What a node and a runner report on NOTIFY_SOCKET."""

import signal
import socket

import pytest

import testkit

RUNNER_TOKEN = "the-token-of-a-runner"


@pytest.mark.nightly("long-operations")
class Notify(testkit.ClusterTest):
    def listen(self):
        """Opens the socket as systemd does, and returns the variable that names it."""
        self.socket = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        self.socket.bind(str(self.directory / "notify"))
        self.socket.settimeout(60)
        return {"NOTIFY_SOCKET": self.socket.getsockname()}

    def receive(self):
        return dict(line.split("=", 1) for line in self.socket.recv(4096).decode().splitlines())

    def reload(self, process):
        """Returns the status line after a SIGHUP."""
        process.send_signal(signal.SIGHUP)
        self.assertEqual(set(self.receive()), {"RELOADING", "MONOTONIC_USEC"})
        done = self.receive()
        self.assertEqual(done["READY"], "1")
        return done["STATUS"]

    def assert_silent(self):
        self.socket.setblocking(False)
        self.assertRaises(BlockingIOError, self.receive)

    def start_runner(self, node, token, environment):
        (self.directory / "token").write_text(token)
        files = {"token_file": self.directory / "token", "dir": self.directory / "runner"}
        process = self.spawn_runner(environment, nodes=node.http, name="r", **files)
        self.addCleanup(process.kill)
        return process

    @pytest.mark.quick
    def test_a_node_is_ready_without_a_quorum_and_reports_reloads_and_its_stop(self):
        node = self.create_nodes(3, drain_delay_ms=600_000)[0]
        node.environment = self.listen()
        node.start()
        self.assertEqual(self.receive(), {"READY": "1", "STATUS": f"listening on {node.http}"})
        self.assertEqual(node.ops_get("/livez")[0], 200)
        self.assertFalse(node.is_ready())

        (node.directory / "node.toml").write_text("not TOML")
        self.assertIn("reload failed", self.reload(node.process))
        node.write_config()
        self.assertEqual(self.reload(node.process), f"listening on {node.http}")

        node.process.terminate()
        # The wait for tasks comes first, and has extensions of its own.
        while int((stopping := self.receive())["EXTEND_TIMEOUT_USEC"]) < 600_000_000:
            self.assertEqual(stopping["STOPPING"], "1")
        node.process.send_signal(signal.SIGHUP)
        testkit.wait_until("reload", 60, lambda: node.log().count("configuration reloaded") == 2)
        node.kill()
        self.assert_silent()

    def test_a_node_that_cannot_listen_is_never_ready(self):
        (node,) = self.create_nodes(1)
        taken = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        node.config["http_listen"] = f"127.0.0.1:{taken.getsockname()[1]}"
        node.environment = self.listen()
        node.start()
        self.assertEqual(node.process.wait(60), 2)
        self.assert_silent()

    def test_a_runner_is_ready_only_with_a_valid_token(self):
        (node,) = self.create_nodes(1)
        (self.directory / "tokens").write_text(RUNNER_TOKEN)
        node.config["runner_tokens_file"] = str(self.directory / "tokens")
        node.start()
        self.wait_ready()
        environment = self.listen()
        self.assertEqual(self.start_runner(node, "a-token-of-nobody", environment).wait(60), 5)
        runner = self.start_runner(node, RUNNER_TOKEN, environment)
        self.assertEqual(self.receive(), {"READY": "1", "STATUS": "started with 4 slots"})
        self.assertEqual(self.reload(runner), "started with 4 slots")
        runner.terminate()
        self.assertEqual(self.receive()["STOPPING"], "1")
        self.assertEqual(runner.wait(60), 0)

    def test_a_runner_does_not_wait_for_an_unreachable_cluster(self):
        (node,) = self.create_nodes(1)
        runner = self.start_runner(node, RUNNER_TOKEN, self.listen())
        self.assertEqual(self.receive(), {"READY": "1", "STATUS": "no node is reachable; retrying"})
        runner.terminate()
        self.assertEqual(runner.wait(60), 0)

"""`bessemer cluster recover` and `bessemer cluster set-address`, with real servers."""

import contextlib
import json
import signal

import pytest

from recovery_support import RecoveryTest
from testkit import Unknown, free_ports, wait_until


class RecoverTest(RecoveryTest):
    def recover(self, node, *flags, **options):
        return self.offline(node, "cluster", "recover", *flags, **options)

    @pytest.mark.slow
    def test_one_survivor_keeps_its_log_and_the_lost_nodes_stay_out(self):
        self.start_cluster(3, groups=2)
        tokens = {project: self.create_project(project) for project in "abcd"}
        survivor = self.leader()
        lost = [node for node in self.nodes if node is not survivor]
        self.assertIn("in use", self.recover(survivor, "--yes", status=2).stderr)
        posted = {name: self.post(survivor, name, "q", "one", "two") for name in tokens}
        in_first = next(name for name, ids in posted.items() if int(ids[0]) - 10**18 < 1 << 50)

        # The leader appends this post, and cannot commit it.
        for node in lost:
            node.process.send_signal(signal.SIGSTOP)
        path, body = (
            f"/3/projects/{in_first}/queues/tail/messages",
            {"messages": [{"body": "tail"}]},
        )
        is_appended = True
        with contextlib.suppress(Unknown):
            # A 503 means that it had noticed the loss already.
            is_appended = survivor.call("POST", path, body, timeout_s=1.5).status != 503
        survivor.kill()

        self.assertIn("accepts connections", self.recover(survivor, "--yes", status=2).stderr)
        for node in lost:
            node.kill()
        unconfirmed = self.recover(survivor, status=2)
        self.assertIn("are lost, even if they were acknowledged", unconfirmed.stdout)
        self.assertIn("--yes", unconfirmed.stderr)
        preview = json.loads(self.recover(survivor, "--dry-run", "--json").stdout)
        self.assertEqual(preview["removed"], [node.id for node in lost])
        self.assertNotIn("origin", preview)
        # A second run, as after an interruption, must still remember the lost nodes.
        self.recover(survivor, "--yes")
        report = json.loads(self.recover(survivor, "--yes", "--json").stdout)

        self.nodes = [survivor]
        survivor.start()
        self.wait_ready()
        self.assertEqual(self.status(survivor)["origin"], report["origin"])
        for node in lost:
            node.start()
        for node in lost:
            self.assertNotEqual(node.process.wait(60), 0)
            self.assertIn("recovered without it", node.log())
            self.assertIn(f"node {node.id} was given up", survivor.log())
        again = self.cli(
            "cluster", "join", str(lost[0].id), "--peer", lost[0].peer, "--http", lost[0].http
        )
        self.assertIn("was used before", again.stderr)

        joiner = self.join_new_node(4, groups=2)
        for name, ids in posted.items():
            found = self.consume_all(joiner, name, "q", token=tokens[name])
            self.assertEqual(found, dict(zip(ids, ["one", "two"], strict=True)))
        self.assert_same_chain()
        if is_appended:
            self.assertEqual(list(self.consume_all(joiner, in_first, "tail").values()), ["tail"])

    def test_a_node_does_not_start_on_an_unfinished_recovery(self):
        [node] = self.create_nodes(1)
        self.assertIn("holds no node's data", self.recover(node, "--yes", status=2).stderr)
        node.start()
        self.wait_ready()
        self.create_project()
        [message] = self.post(node, "p", "q", "kept")
        node.kill()
        (node.directory / "data/recover-unfinished").touch()
        self.assert_does_not_start(node, "unfinished recovery")
        report = json.loads(self.recover(node, "--yes", "--json", "--pause-tasks").stdout)
        self.assertEqual((report["tasks_paused"], report["pushes_paused"]), (True, False))
        node.start()
        self.wait_ready()
        self.assertEqual(self.consume_all(node, "p", "q"), {message: "kept"})


class AddressTest(RecoveryTest):
    def move(self, node):
        """Configures a stopped node with other ports."""
        port = free_ports(2)
        node.http, node.peer = f"127.0.0.1:{port}", f"127.0.0.1:{port + 1}"
        node.url = f"http://{node.http}"
        node.config.update(http_listen=node.http, peer_listen=node.peer)

    def set_address(self, node):
        self.succeed("cluster", "set-address", node.id, "--peer", node.peer, "--http", node.http)

    def assert_settled(self):
        expected = [(node.peer, node.http) for node in self.nodes]

        def agrees(node):
            status = self.status(node)
            return status["warnings"] == [] and all(
                [(one["peer_address"], one["http_address"]) for one in group["members"]] == expected
                for group in status["groups"]
            )

        self.wait_ready()
        wait_until("all groups have the addresses", 60, lambda: all(map(agrees, self.nodes)))

    def test_a_moved_node_says_what_to_run_and_then_replicates_again(self):
        self.start_cluster(3, groups=2)
        self.create_project()
        leader = self.leader()
        moved, other = (node for node in self.nodes if node is not leader)
        moved.stop()
        self.move(moved)
        number = str(moved.id)
        for arguments, expected in [
            (["set-address", number, "--peer", moved.peer], "does not respond"),
            (["set-address", number, "--http", "no port"], "is not host:port"),
            (["set-address", "9", "--http", moved.http], "not a member"),
            (["set-address", number], "--peer"),
            (["join", number, "--peer", moved.peer, "--http", moved.http], "set-address"),
            (["join", "4", "--peer", other.peer, "--http", other.http], "is not node 4"),
        ]:
            done = self.cli("cluster", *arguments)
            self.assertNotEqual(done.returncode, 0, arguments)
            self.assertIn(expected, done.stderr)
        [message] = self.post(self.leader(), "p", "q", "meanwhile")

        moved.start()
        self.wait_warning(moved, f"bessemer cluster set-address {number} --peer {moved.peer}")
        self.set_address(moved)
        self.assert_settled()
        self.assertEqual(self.consume_all(moved, "p", "q"), {message: "meanwhile"})
        self.assertIn("set_address", self.succeed("audit", "list"))

    @pytest.mark.slow
    def test_a_cluster_whose_addresses_all_changed_regains_its_quorum_by_members(self):
        self.start_cluster(3)
        self.create_project()
        [message] = self.post(self.nodes[0], "p", "q", "kept")
        for node in self.nodes:
            node.kill()
            self.move(node)
        members = [{"id": node.id, "peer": node.peer, "http": node.http} for node in self.nodes]
        for node in self.nodes:
            node.config["members"] = members
            node.start()
        self.wait_ready()
        self.wait_warning(self.nodes[0], f"node 2 responds at {self.nodes[1].peer}")

        # The live majority is at none of the membership's addresses, and a recovery must find it.
        self.nodes[2].kill()
        refused = self.offline(self.nodes[2], "cluster", "recover", "--yes", status=2)
        self.assertIn(f"node 1, {self.nodes[0].peer}, accepts connections", refused.stderr)
        self.nodes[2].start()
        self.wait_ready()

        for node in self.nodes:
            self.set_address(node)
        self.assert_settled()
        self.assertEqual(self.consume_all(self.nodes[2], "p", "q"), {message: "kept"})

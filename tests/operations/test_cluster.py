"""Readiness without replication, `cluster status` from any node, and the cluster commands."""

import contextlib
import json
import pathlib
import selectors
import socket
import tarfile
import threading

import pytest

from data_sample import NEWEST_VERSION as NEWEST
from data_sample import OLDEST_SERVED_VERSION
from testkit import ClusterTest, Unknown, free_ports, wait_until

COMPAT = pathlib.Path(__file__).resolve().parent.parent / "compat"
CLUSTER_ID = "dev-63b8df5d"  # of the sample data directory
NOT_READY = "this node is not ready"
RECOVERED = "this node is ready again"


class Relay:
    """Forwards TCP connections on loopback until it is closed."""

    def __init__(self, target):
        host, port = target.split(":")
        self.target = (host, int(port))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.closed = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        with selectors.DefaultSelector() as selector:
            selector.register(self.listener, selectors.EVENT_READ)
            while not self.closed.is_set():
                for key, _ in selector.select(0.05):
                    if key.fileobj is self.listener:
                        self.accept(selector)
                    elif key.fileobj.fileno() >= 0:
                        self.forward(selector, key.fileobj, key.data)
            for key in list(selector.get_map().values()):
                key.fileobj.close()

    def accept(self, selector):
        client, _ = self.listener.accept()
        try:
            server = socket.create_connection(self.target, timeout=5)
        except OSError:
            client.close()
            return
        for source, sink in ((client, server), (server, client)):
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            selector.register(source, selectors.EVENT_READ, sink)

    @staticmethod
    def forward(selector, source, sink):
        with contextlib.suppress(OSError):
            if data := source.recv(65536):
                sink.sendall(data)
                return
        for end in (source, sink):
            selector.unregister(end)
            end.close()

    def close(self):
        self.closed.set()
        self.thread.join()


class Base(ClusterTest):
    def status(self, node):
        return self.ok(node.call("GET", "/v1/cluster"))

    def assert_becomes_unready(self, node):
        wait_until("the node is not ready", 30, lambda: node.ops_get("/readyz")[0] == 503)
        wait_until("a warning", 30, lambda: NOT_READY in node.log().split(RECOVERED)[-1])
        self.assertIn("[-] replication: no contact with a leader", node.ops_get("/readyz")[1])
        self.assertEqual(node.metric("bessemer_raft_has_leader"), 0)
        self.assertEqual(self.status(node)["health"], "no_leader")
        self.assertNotIn("leader", self.status(node))
        shown = self.cli("cluster", "status", nodes=[node])
        self.assertEqual(shown.returncode, 7, shown)
        self.assertIn("quorum is lost", shown.stderr)
        refused = node.call("POST", "/v1/projects", {"name": "refused"})
        self.assertEqual((refused.status, refused.body["code"]), (503, "NoLeader"))
        return shown.stdout


class Readiness(Base):
    @pytest.mark.slow
    def test_the_survivor_of_a_lost_quorum_is_not_ready_until_it_returns(self):
        self.start_cluster()
        leader = self.leader()
        follower, survivor = (node for node in self.nodes if node is not leader)
        before = len(survivor.log())
        follower.kill()
        leader.kill()
        self.assertEqual(self.assert_becomes_unready(survivor).count("unreachable"), 2)
        self.assertEqual(survivor.log()[before:].count(NOT_READY), 1)

        follower.start()
        self.wait_ready([follower, survivor])
        wait_until("a recovery line", 30, lambda: RECOVERED in survivor.log()[before:])
        self.assertEqual(survivor.metric("bessemer_raft_has_leader"), 1)
        self.assertEqual(self.cli("cluster", "status", nodes=[survivor]).returncode, 0)

    @pytest.mark.slow
    def test_a_node_that_peers_cannot_reach_is_not_ready_and_gets_no_tasks(self):
        first, second, third = self.create_nodes(runner_slots=1)
        relay = Relay(third.peer)
        self.addCleanup(relay.close)
        # All nodes share this list. The third node has the most free slots, so it is preferred.
        third.config["members"][2]["peer"] = relay.address
        third.config.update(peer_advertise=relay.address, runner_slots=8)
        for node in self.nodes:
            node.start()
        self.wait_ready()
        self.create_project()
        self.ok(first.call("PUT", "/v1/projects/p/codes/noop", {"command": "true"}))
        pools = "/v1/pools"
        wait_until(
            "all runners have joined",
            30,
            lambda: [pool["slots"] for pool in self.ok(first.call("GET", pools))["pools"]] == [10],
        )
        if self.leader() is third:
            self.assertEqual(self.cli("cluster", "transfer", "1").returncode, 0)

        relay.close()
        self.assert_becomes_unready(third)
        tasks = "/v1/projects/p/tasks"
        submitted = self.ok(second.call("POST", tasks, {"tasks": [{"code": "noop"}] * 4}))
        for task in submitted["ids"]:
            attempts = wait_until(
                "the task is assigned",
                30,
                lambda task=task: self.ok(first.call("GET", f"{tasks}/{task}")).get("attempts"),
            )
            self.assertIn(attempts[0]["runner"], ("node-1", "node-2"))


@pytest.mark.nightly("long-operations")
class Status(Base):
    def test_every_node_shows_the_same_members_of_every_group(self):
        self.start_cluster(groups=2)
        leader = self.leader()
        dead, follower = (node for node in self.nodes if node is not leader)
        expected = {node.id: "unreachable" if node is dead else "healthy" for node in self.nodes}

        def tables(node):
            """The members of each group, once all are the leader's view."""
            groups = self.status(node)["groups"]
            is_current = all(group.get("leader") == group["reported_by"] for group in groups)
            return [group["members"] for group in groups] if is_current else []

        def shows(node, holds):
            found = tables(node)
            return len(found) == 2 and all(holds(row) for table in found for row in table)

        for node in self.nodes:
            wait_until(
                "versions are known",
                30,
                lambda node=node: shows(node, lambda row: row.get("cluster_version_max") == NEWEST),
            )
        dead.kill()
        self.wait_ready([leader, follower])
        for node in (leader, follower):
            wait_until(
                "the dead node shows",
                30,
                lambda node=node: shows(node, lambda row: row["health"] == expected[row["node"]]),
            )

        # Settings are written to every group, and any node takes them.
        changed = self.cli("cluster", "settings", "--lease-ms", "30000", nodes=[follower])
        self.assertEqual(changed.stdout, "lease_ms 30000\n", changed)
        self.assertEqual(self.ok(leader.call("GET", "/v1/cluster/settings"))["lease_ms"], 30000)

        def lags(row):
            # A leader elected after the node died does not know its position.
            return row.get("lag", 1) > 0 if row["node"] == dead.id else row.get("lag") == 0

        wait_until("only the dead node lags", 30, lambda: shows(follower, lags))
        shown = self.cli("cluster", "status", "--json", nodes=[follower])
        self.assertEqual(shown.returncode, 0, shown)
        status = json.loads(shown.stdout)
        self.assertEqual((status["me"], status["cluster_version"]), (follower.id, NEWEST))
        self.assertGreater(status["members"][dead.id - 1]["last_contact_ms"], 2000)
        self.assertTrue(all(member["program_version"] for member in status["members"]))
        text = self.cli("cluster", "status", nodes=[follower]).stdout
        self.assertEqual(text.count("unreachable"), 2, text)

        # Nothing to do, so the dead node does not matter.
        self.assertIn(f"already at version {NEWEST}", self.cli("cluster", "upgrade").stdout)
        self.assertIn("not ahead", self.cli("cluster", "rewind-clock").stdout)


class Upgrade(Base):
    def test_a_version_1_cluster_is_upgraded_once_every_member_confirms(self):
        (node,) = self.create_nodes(1, cluster_id=CLUSTER_ID)
        with tarfile.open(COMPAT / "v0.1.0" / "data.tar.gz") as archive:
            archive.extractall(node.directory)
        node.start()
        wait_until("the node awaits its upgrade", 60, node.awaits_upgrade)
        self.assertEqual(self.status(node)["cluster_version"], 1)
        self.assertEqual(node.metric("bessemer_cluster_version "), 1)
        self.assertEqual(node.metric("bessemer_cluster_version_supported"), NEWEST)
        oldest = node.metric("bessemer_cluster_version_oldest_served")
        self.assertEqual(oldest, OLDEST_SERVED_VERSION)
        early = self.cli("cluster", "settings", "--lease-ms", "30000")
        self.assertNotEqual(early.returncode, 0)
        self.assertIn("bessemer cluster upgrade", early.stderr)

        # A node that never starts stays a learner.
        absent = f"127.0.0.1:{free_ports(1)}"
        join = {"node": 2, "peer_address": absent, "http_address": absent}
        with contextlib.suppress(Unknown):
            node.call("POST", "/v1/cluster/join", join, timeout_s=1)
        wait_until("the learner is added", 30, lambda: len(self.status(node)["members"]) == 2)
        blocked = self.cli("cluster", "upgrade")
        self.assertEqual(blocked.returncode, 1, blocked)
        self.assertIn("Unreachable: node 2", blocked.stderr)
        self.assertEqual(self.status(node)["cluster_version"], 1)

        # The restart ends the join that is still waiting.
        node.kill()
        node.start()
        wait_until("the node awaits its upgrade", 60, node.awaits_upgrade)
        self.assertEqual(self.cli("cluster", "leave", "2").returncode, 0)
        raised = self.cli("cluster", "upgrade")
        self.assertRegex(raised.stdout, rf"\Araised the cluster version from 1 to {NEWEST}\n")
        self.assertRegex(raised.stdout, r"jobs +7d00h")
        self.assertEqual(node.metric("bessemer_cluster_version "), NEWEST)
        self.assertEqual(self.cli("cluster", "settings", "--lease-ms", "30000").returncode, 0)
        self.assertEqual(self.cli("cluster", "settings", "--lease-ms", "1").returncode, 2)

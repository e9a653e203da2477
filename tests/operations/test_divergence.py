"""Nodes that lost the end of their log, or their state. The simulator has more of these cases."""

import os
import re
import shutil

import pytest

from recovery_support import RecoveryTest
from test_lost_log import zero_from
from testkit import dev_cluster, temporary_directory, wait_until

BODIES = [f"acknowledged-{number}" for number in range(100)]


def segment_of(node):
    return min((node.directory / "data/log").glob("*.log"))


def offset_of(node, text):
    return segment_of(node).read_bytes().index(text.encode())


class LostTailTest(RecoveryTest):
    def test_a_shortened_or_zeroed_tail_keeps_the_node_from_starting(self):
        self.start_cluster(1)
        node = self.nodes[0]
        self.create_project("shop")
        end = node.directory / "data/durable-end"
        outdated = end.read_bytes()
        self.post(node, "shop", "q", *BODIES)
        offset = offset_of(node, BODIES[0])

        def is_recorded():
            return int(re.search(r"offset (\d+)", end.read_text())[1]) > offset

        wait_until("the end is recorded", 30, is_recorded)
        node.kill()
        zero_from(node.directory / "data/log", offset)
        self.assert_does_not_start(node, "the log is missing or truncated")

        end.write_bytes(outdated)
        os.truncate(segment_of(node), offset)
        self.assert_does_not_start(node, f"truncated from {32 << 20} to {offset} bytes")

    def test_a_deleted_state_directory_is_explained(self):
        self.start_cluster(1)
        node = self.nodes[0]
        node.stop()
        # A recovered node drops its log, as any node does after a snapshot.
        self.offline(node, "cluster", "recover", "--yes")
        node.start()
        self.wait_ready()
        node.stop()
        shutil.rmtree(node.directory / "data/state")
        self.assert_does_not_start(node, "the state directory of group 0 is missing")
        self.assertIn("bessemer cluster replace", node.log())

    @pytest.mark.slow
    def test_the_only_node_with_acknowledged_writes_stops_and_keeps_them(self):
        self.start_cluster(3)
        self.create_project("shop")
        a, b, c = self.nodes
        for node in self.nodes:
            node.kill()
            shutil.copytree(node.directory / "data/state", node.directory / "state")
        outdated = (b.directory / "data/durable-end").read_bytes()
        a.start()
        b.start()
        self.wait_ready([a, b])
        for body in BODIES:
            self.post(a, "shop", "q", body)
        # As if the power had failed before any flush, and before B recorded its end.
        for node in a, b:
            node.kill()
            shutil.rmtree(node.directory / "data/state")
            (node.directory / "state").rename(node.directory / "data/state")
        zero_from(b.directory / "data/log", offset_of(b, BODIES[0]))
        (b.directory / "data/durable-end").write_bytes(outdated)
        b.start()
        c.start()
        self.wait_ready([b, c])
        self.post(b, "shop", "q", "other")

        a.start()
        self.assertNotEqual(a.process.wait(60), 0)
        a.start()
        self.wait_warning(a, "may hold the only copy")
        self.assertEqual([node.metric("bessemer_replica_diverged") for node in (a, b)], [1, 0])
        self.assertFalse(a.is_ready())
        self.assertEqual(a.call("GET", "/3/projects/shop/queues/q/messages").status, 503)
        self.assertEqual(list(self.consume_all(c, "shop", "q").values()), ["other"])

        for node in self.nodes:
            node.kill()
        self.offline(a, "cluster", "recover", "--yes", "--pause-tasks", "--pause-pushes")
        a.start()
        self.wait_ready([a])
        self.assertEqual(list(self.consume_all(a, "shop", "q").values()), BODIES)

    @pytest.mark.slow
    def test_a_development_cluster_starts_without_one_damaged_node(self):
        dev = dev_cluster(self.enterContext(temporary_directory()) / "dev")
        self.addCleanup(dev.stop)
        project = dev.start().info["project_id"]
        dev.stop()
        shutil.rmtree(min(dev.directory.rglob("durable-end")).with_name("log"))
        info = dev.start().info
        self.assertEqual(info["project_id"], project)
        self.assertTrue(info["console"].startswith(info["nodes"][1]["http"]))
        output = (dev.directory / "supervisor.log").read_text()
        self.assertIn("continuing without node 1", output)
        self.assertIn("the log is missing or truncated", output)

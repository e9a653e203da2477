"""A node that lost its Raft log, but kept its identity and state, must not vote."""

import shutil

from recovery_support import RecoveryTest

REASON = "the log is missing or truncated"


def zero_from(log, offset):
    segment = min(log.glob("*.log"))
    size = segment.stat().st_size
    with open(segment, "r+b") as file:
        file.truncate(offset)
        file.truncate(size)


class LostLogTest(RecoveryTest):
    def check_refused_until_it_is_back(self, lose):
        self.start_cluster(1)
        node = self.nodes[0]
        self.create_project("shop")
        self.post(node, "shop", "q", "kept")
        node.kill()
        log, intact = node.directory / "data/log", node.directory / "intact"
        shutil.copytree(log, intact)
        lose(log)
        # A supervisor retries, so a refusal must not make the log acceptable.
        for _ in range(3):
            self.assert_does_not_start(node, REASON)
        recovery = self.offline(node, "cluster", "recover", "--dry-run", status=70)
        self.assertIn(REASON, recovery.stderr)

        shutil.rmtree(log)
        intact.rename(log)
        node.start()
        self.wait_ready()
        self.assertEqual(list(self.consume_all(node, "shop", "q").values()), ["kept"])

    def test_a_missing_directory(self):
        self.check_refused_until_it_is_back(shutil.rmtree)

    def test_a_zeroed_segment(self):
        self.check_refused_until_it_is_back(lambda log: zero_from(log, 0))

    def test_a_segment_zeroed_after_its_header(self):
        self.check_refused_until_it_is_back(lambda log: zero_from(log, 48))

    def test_a_survivor_can_be_recovered_from_its_state_alone(self):
        self.start_cluster(1)
        node = self.nodes[0]
        self.create_project("shop")
        self.post(node, "shop", "q", "kept")
        node.process.terminate()
        self.assertEqual(node.process.wait(60), 0)
        shutil.rmtree(node.directory / "data/log")
        (node.directory / "data/durable-end").unlink()
        self.offline(node, "cluster", "recover", "--yes")
        node.start()
        self.wait_ready()
        self.assertEqual(list(self.consume_all(node, "shop", "q").values()), ["kept"])

    def test_a_link_to_an_unmounted_disk_is_explained(self):
        self.start_cluster(1)
        node = self.nodes[0]
        node.kill()
        log = node.directory / "data/log"
        shutil.rmtree(log)
        log.symlink_to(node.directory / "unmounted/log")
        self.assert_does_not_start(node, "mount its disk")

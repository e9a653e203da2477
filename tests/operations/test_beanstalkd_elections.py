"""beanstalkd commands while the cluster has no leader."""

import pytest

from beanstalkd_support import Connection, enable_beanstalkd
from testkit import ClusterTest, wait_until


@pytest.mark.slow
class Elections(ClusterTest):
    def start(self, **config):
        enable_beanstalkd(self.create_nodes(3, runner_slots=0, **config))
        for node in self.nodes:
            node.start()
        self.wait_ready()
        self.token = self.create_project()
        leader = self.leader()
        self.survivor, follower = (node for node in self.nodes if node is not leader)
        self.others = [follower, leader]

    def connect(self):
        return self.enterContext(Connection(self.survivor.config["beanstalkd_listen"]))

    def log_in(self):
        client = self.connect()
        self.assertEqual(client.log_in(self.token, "p"), "INSERTED 0")
        return client

    def lose_quorum(self):
        for node in self.others:
            node.kill()
        self.wait_http_refusal()

    def wait_http_refusal(self):
        wait_until(
            "HTTP requests are refused",
            30,
            lambda: self.survivor.call("GET", "/v1/projects").status == 503,
        )

    def restore_quorum(self):
        for node in self.others:
            node.start()
        self.wait_ready()

    @pytest.mark.nightly("long-operations")
    def test_commands_outlast_an_election_that_http_requests_do_not(self):
        self.start(request_wait_ms_max=120_000)
        producer, worker, poller, reader = (self.log_in() for _ in range(4))
        held = producer.put(b"held")
        self.assertEqual(worker.call("reserve"), f"RESERVED {held} 4")
        poller.call("watch empty")
        poller.call("ignore default")
        before = reader.stats()
        self.lose_quorum()

        body, login = b"x" * 10_000, f"oauth {self.token} p".encode()
        producer.send(f"put 0 0 600 {len(body)}", body)
        worker.send(f"delete {held}")
        poller.send("reserve-with-timeout 1")
        reader.send("peek-buried")
        newcomer = self.connect()
        newcomer.send(f"put 0 0 600 {len(login)}", login)
        # Each takes about as long as a try of the commands above.
        for _ in range(4):
            self.wait_http_refusal()
        self.restore_quorum()

        word, _, job = producer.read()[0].partition(" ")
        self.assertEqual(word, "INSERTED")
        replies = [client.read()[0] for client in (worker, poller, reader, newcomer)]
        self.assertEqual(replies, ["DELETED", "TIMED_OUT", "NOT_FOUND", "INSERTED 0"])
        newcomer.send("reserve")
        self.assertEqual(newcomer.read(), (f"RESERVED {job} {len(body)}", body))
        after = reader.stats()
        for key in ("total-jobs", "cmd-put", "cmd-delete", "cmd-reserve-with-timeout"):
            self.assertEqual(int(after[key]), int(before[key]) + 1, key)

    def test_the_request_timeout_ends_the_wait_and_nothing_is_stored(self):
        self.start(request_wait_ms_max=6000, beanstalkd_project="p")
        client = self.connect()
        client.put(b"stored")
        self.lose_quorum()
        self.assertEqual(client.try_put(b"refused"), "OUT_OF_MEMORY")
        self.restore_quorum()
        self.assertEqual(client.stats()["total-jobs"], "1")

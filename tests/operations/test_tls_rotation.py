"""A clear-text cluster moves to TLS and rotates its CA, node by node, while clients work."""

import concurrent.futures
import contextlib
import itertools
import shutil
import signal
import threading

import pytest

from testkit import Unsent, request, until_applied, wait_until
from tls_support import GeneratingTest, trusting

QUEUE = "/3/projects/p/queues/load"
FILES = {"cert": "node.pem", "key": "node.key", "ca": "ca.pem"}


class Load:
    """One client per node that posts, reserves and acks. A broken connection fails it."""

    def __init__(self, nodes, token):
        self.nodes, self.token = nodes, token
        # The TLS context of new connections; `None` for clear text.
        self.trust = None
        self.posted, self.acked = [], []
        self.rounds = dict.fromkeys(nodes, 0)
        self.keys = itertools.count()
        self.stopping = threading.Event()
        self.threads = concurrent.futures.ThreadPoolExecutor(len(nodes))
        self.clients = [self.threads.submit(self.work, node) for node in nodes]

    def send(self, node, path, body, method="POST"):
        """Retries with the same idempotency key during an election."""
        key = f"key-{next(self.keys)}"

        def attempt():
            trust = self.trust
            url = f"https://{node.http}" if trust else node.url
            response = request(url, method, QUEUE + path, self.token, body, key, 30, trust)
            assert response.status in (200, 201, 503), response
            return response

        return until_applied(attempt).body

    def consume(self, node):
        messages = self.send(node, "/reservations", {"n": 10, "timeout": 600})["messages"]
        if messages:
            ids = [{"id": m["id"], "reservation_id": m["reservation_id"]} for m in messages]
            self.send(node, "/messages", {"ids": ids}, "DELETE")
            self.acked.extend(message["body"] for message in messages)
        return messages

    def work(self, node):
        while not self.stopping.is_set():
            # More than it consumes, so that a backlog passes through every step.
            bodies = [f"{node.id}-{self.rounds[node]}-{number}" for number in range(11)]
            self.send(node, "/messages", {"messages": [{"body": body} for body in bodies]})
            self.posted.extend(bodies)
            self.consume(node)
            self.rounds[node] += 1

    def progress(self):
        """Waits until each client has started and finished another round."""
        before = dict(self.rounds)

        def has_advanced():
            for client in self.clients:
                if client.done():
                    client.result()
            return all(self.rounds[node] >= before[node] + 2 for node in self.nodes)

        wait_until("every node serves its client", 60, has_advanced)

    def stop(self):
        self.stopping.set()
        self.threads.shutdown()
        for client in self.clients:
            client.result()


@pytest.mark.nightly("long-operations")
class TlsRotationTest(GeneratingTest):
    def install(self, node, *names):
        for name in names:
            shutil.copy(self.out / f"node-{node.id}" / name, node.directory / name)

    @contextlib.contextmanager
    def reloading(self, node, listeners=("client", "peer"), hang_up=True):
        """Waits until the node has applied the block's changes, and the load has continued."""

        def reloads():
            lines = [line for line in node.log().splitlines() if "TLS settings reloaded" in line]
            return [sum(listener in line for line in lines) for listener in listeners]

        before = reloads()
        yield
        if hang_up:
            node.write_config()
            node.process.send_signal(signal.SIGHUP)
        wait_until(f"node {node.id} reloads", 30, lambda: all(map(int.__gt__, reloads(), before)))
        self.load.progress()

    def switch_clients(self):
        self.load.trust = trusting(self.out / "ca.pem")
        self.load.progress()

    def move_to_tls(self):
        for node in self.nodes:
            with self.reloading(node):
                self.install(node, *FILES.values())
                for side, (key, name) in itertools.product(("", "peer_"), FILES.items()):
                    node.config[f"{side}tls_{key}_file"] = str(node.directory / name)
                node.config.update(tls_allow_plaintext=True, peer_tls_mode="accept")
        self.switch_clients()
        for node in self.nodes:
            with self.reloading(node, ["peer"]):
                node.config.update(peer_tls_mode="prefer")
        for node in self.nodes:
            with self.reloading(node):
                node.config.update(tls_allow_plaintext=False, peer_tls_mode="require")

    def rotate_ca(self):
        self.generate("renew", "--new-ca")
        for node in self.nodes:
            with self.reloading(node):
                self.install(node, "ca.pem")
        self.switch_clients()
        self.generate("renew")
        for node in self.nodes:
            with self.reloading(node, hang_up=False):
                self.install(node, "node.key", "node.pem")
        self.generate("renew", "--drop-old-ca")
        for node in self.nodes:
            with self.reloading(node):
                self.install(node, "ca.pem")
        self.switch_clients()

    def test_a_move_to_tls_and_a_ca_rotation_under_load_lose_nothing(self):
        self.start_cluster(cluster_id="shop", runner_slots=0)
        hosts = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
        self.generate("init", *hosts, "--cluster-id", "shop")
        old_trust = trusting(self.out / "ca.pem")
        self.load = load = Load(self.nodes, self.create_project("p"))
        self.addCleanup(load.stop)
        load.progress()

        self.move_to_tls()
        self.rotate_ca()

        for node in self.nodes:
            plaintext = 'bessemer_peer_connections{transport="plaintext"}'
            wait_until("only TLS", 30, lambda n=node, name=plaintext: n.metric(name) == 0)
            with self.assertRaisesRegex(Unsent, "CERTIFICATE_VERIFY_FAILED"):
                request(f"https://{node.http}", "GET", QUEUE, load.token, trust=old_trust)
        load.stop()

        # A restart proves that new peer connections work with the final files.
        restarted = self.nodes[0]
        self.assertEqual(restarted.stop(), 0)
        restarted.start()
        wait_until("node 1 is ready", 60, restarted.is_ready)
        wait_until("the queue is empty", 120, lambda: not load.consume(restarted), 0)
        self.assertEqual(sorted(load.acked), sorted(load.posted))

"""The beanstalkd listener in `bessemer dev`, through failures and restarts, and its settings."""

import contextlib
import json
import pathlib
import signal
import tempfile

import pytest

import greenstalk
from beanstalkd_support import Connection, enable_beanstalkd
from testkit import ClusterTest, bessemer, dev_cluster, wait_until
from tls_support import trusting


class Dev(ClusterTest):
    def start(self, **options):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        cluster = dev_cluster(directory / "dev", **options)
        self.addCleanup(cluster.stop)
        return cluster.start()

    @pytest.mark.slow
    def test_jobs_survive_the_death_of_the_leader(self):
        cluster = self.start(restart=False)
        leader = cluster.wait_leader()
        addresses = {node["id"]: node["beanstalkd"] for node in cluster.info["nodes"]}
        doomed = self.enterContext(Connection(addresses.pop(leader)))
        producer, worker = (self.enterContext(Connection(each)) for each in addresses.values())
        held, buried = doomed.put(b"held", ttr=2), doomed.put(b"buried")
        worker.call(f"reserve-job {buried}")
        worker.call(f"bury {buried} 5")
        kept = producer.put(b"kept", priority=0)
        self.assertEqual(worker.call("reserve"), f"RESERVED {kept} 4")
        doomed.call("reserve")
        cluster.kill(leader)

        # The other connections, and their reservations, last through the election. A read comes
        # first, because a write that is sent to the dead leader can have an unknown outcome.
        self.assertEqual(producer.call("peek-buried"), f"FOUND {buried} 6")
        later = producer.put(b"later", priority=1)
        self.assertEqual(worker.call(f"delete {kept}"), "DELETED")
        replies = [worker.call("reserve") for _ in "ab"]
        self.assertEqual(replies, [f"RESERVED {later} 5", f"RESERVED {held} 4"])

    def test_a_restart_keeps_the_jobs_and_serves_the_same_project(self):
        cluster = self.start(nodes=1)
        address = cluster.info["nodes"][0]["beanstalkd"]
        host, port = address.split(":")
        self.assertEqual(host, "127.0.0.1")
        with greenstalk.Client((host, int(port)), use="mail") as client:
            client.put(f"oauth {cluster.info['token']} {cluster.info['project_id']}")
            job = client.put("hello")
        self.assertEqual(cluster.ask(0, "GET", "/mail").body["queue"]["size"], 1)
        cluster.stop()
        self.assertEqual(cluster.start().info["nodes"][0]["beanstalkd"], address)
        cluster.stop()

        # A directory of a release without the listener.
        path = cluster.directory / "dev.json"
        plan = json.loads(path.read_text())
        del plan["nodes"][0]["beanstalkd_port"]
        path.write_text(json.dumps(plan))
        with Connection(cluster.start().info["nodes"][0]["beanstalkd"]) as client:
            self.assertEqual(client.call(f"peek {job}"), f"FOUND {job} 5")


class Listener(ClusterTest):
    def start(self, count=1, **config):
        nodes = self.create_nodes(count, runner_slots=0, beanstalkd_project="p", **config)
        enable_beanstalkd(nodes)
        for node in nodes:
            node.start()
        return nodes

    def connect(self, node, **options):
        return self.enterContext(Connection(node.config["beanstalkd_listen"], **options))

    def test_a_stopping_node_ends_reserves_and_releases_jobs(self):
        stopping, other, _ = self.start(3)
        self.wait_ready()
        self.assertEqual(self.connect(stopping).try_put(b"no project yet"), "DRAINING")
        wait_until("it warns", 30, lambda: "is not the id of a project" in stopping.log())
        self.create_project()
        holder, waiter, observer = (self.connect(node) for node in (stopping, stopping, other))
        job = holder.put(b"x", ttr=2**32 - 1)
        holder.call("reserve")
        waiter.send("reserve")
        wait_until("it waits", 30, lambda: holder.stats()["current-waiting"] == "1")
        stopping.process.send_signal(signal.SIGTERM)
        self.assertEqual(waiter.read()[0], "")
        self.assertEqual(observer.call("reserve"), f"RESERVED {job} 1")
        self.assertEqual(observer.stats()["total-jobs"], "1")
        self.assertEqual(stopping.process.wait(60), 0)

    def test_tls_and_a_bound_role(self):
        out = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) / "out"
        self.run_program("cluster", "init", "127.0.0.1", "--out", str(out))
        files = out / "node-1"
        (node,) = self.start(
            tls_cert_file=str(files / "node.pem"),
            tls_key_file=str(files / "node.key"),
            tls_allow_plaintext=True,
            beanstalkd_tls=True,
            beanstalkd_role="reader",
        )
        self.wait_ready()
        self.create_project()
        client = self.connect(node, tls=trusting(out / "ca.pem"))
        self.assertEqual(client.call("peek-ready"), "NOT_FOUND")
        self.assertEqual(client.try_put(b"x"), "DRAINING")
        clear = self.connect(node)
        clear.send("stats")
        with contextlib.suppress(ConnectionError):
            self.assertNotIn(b"OK", clear.file.read())

    def test_config_check_requires_an_opt_in_outside_loopback(self):
        check = ["config", "check", "--node-id=1", "--data-dir=data"]
        exposed = [*check, "--beanstalkd-listen=192.0.2.1:11300"]
        self.assertIn("clear text", self.run_program(*exposed, status=2))
        self.assertIn("login", self.run_program(*exposed, "--beanstalkd-project=p", status=2))
        self.assertIn("warning", self.run_program(*exposed, "--insecure-beanstalkd=true"))
        self.assertIn(
            "tls_cert_file", self.run_program(*exposed, "--beanstalkd-tls=true", status=2)
        )
        self.assertIn("IP:PORT", self.run_program(*check, "--beanstalkd-listen=11300", status=2))

    def run_program(self, *arguments, status=0):
        return bessemer(*arguments, status=status).stderr

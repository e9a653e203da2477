"""A node whose data is below the oldest served cluster version, and the ways to leave that state.

`test_released_data.py` covers status, backup, restore and the upgrade for every sample.
"""

import json
import re
import shutil

import pytest

import data_sample
import grpc
from testkit import ADMIN_TOKEN, ClusterTest, Failed, bessemer, binary, execute, wait_until
from testkit.beanstalkd import Connection
from testkit.cluster import Cluster
from testkit.ports import free_ports

ANY_VERSION = {
    "GET /v1/cluster",
    "POST /v1/cluster/join",
    "POST /v1/cluster/leave",
    "POST /v1/cluster/replace",
    "POST /v1/cluster/set-address",
    "POST /v1/cluster/transfer",
    "POST /v1/cluster/upgrade",
    "GET /v1/backups",
    "POST /v1/backups",
}


@pytest.mark.slow
class UnservedVersions(ClusterTest):
    def unpack(self, version):
        sample = data_sample.TESTS / f"compat/format-{version}"
        self.record = json.loads((sample / "api.json").read_text())
        [self.node] = self.create_nodes(1, **data_sample.CONFIG)
        data_sample.set_clock(self.node, self.record["log_time_ms"] + 60_000)
        if key := self.record.get("encryption_key"):
            data_sample.set_keys(self.node, key)
        execute("tar", "-xzf", sample / "data.tar.gz", "-C", self.node.directory)

    def start(self):
        self.node.start()
        wait_until("the node awaits its upgrade", 60, self.node.awaits_upgrade)

    def check_config(self, status):
        return bessemer("config", "check", "--config", self.node.write_config(), status=status)

    def test_every_protocol_refuses_until_the_upgrade(self):
        self.unpack(4)
        tube_address = f"127.0.0.1:{free_ports(1)}"
        self.node.config |= {"beanstalkd_listen": tube_address, "beanstalkd_project": "active"}
        self.start()

        self.assertFalse(self.node.is_ready())
        paths = self.node.call("GET", "/v1/openapi.json").body["paths"]
        routes = {f"{method.upper()} {path}" for path in paths for method in paths[path]}
        self.assertLess(ANY_VERSION, routes)
        routes |= {"GET /3/projects/active/queues", "GET /2/projects/active/tasks"}
        routes |= {"POST /r/active/any"}
        for route in sorted(routes - ANY_VERSION):
            method, path = re.sub(r"\{\w+\}", "active", route).split()
            refused = self.node.call(method, path)
            # Authorization comes first, and no task runs that could have a token.
            if refused.status == 403 and "task's own token" in refused.body["detail"]:
                continue
            self.assertEqual(refused.status, 409, (route, refused))
            self.assertIn("bessemer cluster upgrade", json.dumps(refused.body), route)

        channel = self.enterContext(
            grpc.insecure_channel(self.node.http, [("grpc.enable_http_proxy", 0)])
        )
        for rpc in ["StreamService/Produce", "StreamService/Consume", "QueueService/ListQueues"]:
            call = channel.unary_stream(f"/bessemer.v1.{rpc}")
            with self.assertRaisesRegex(grpc.RpcError, "bessemer cluster upgrade"):
                list(call(b"", metadata=[("authorization", f"Bearer {ADMIN_TOKEN}")], timeout=60))
        with self.assertRaisesRegex(Failed, "bessemer cluster upgrade"):
            key = self.record["parts"]["tail"]["access_key"]
            data_sample.call_sqs(self.node, key, "ListQueues", {})
        with Connection(tube_address) as tube:
            tube.send("put 0 0 60 1", b"x")
            self.assertEqual(tube.read()[0], "DRAINING")
        self.assertNotIn("runner joined the cluster", self.node.log())
        wait_until("the log names the command", 30, lambda: "cluster upgrade" in self.node.log())

        self.cli("cluster", "upgrade", status=0)
        self.wait_ready()
        wait_until("the runner joins", 30, lambda: "runner joined the cluster" in self.node.log())

    def test_config_check_fails_on_each_unserved_sample_and_changes_nothing(self):
        for version in range(1, data_sample.OLDEST_SERVED_VERSION + 1):
            self.unpack(version)
            files = [it for it in (self.node.directory / "data").rglob("*") if it.is_file()]
            before = {file: file.stat().st_mtime_ns for file in files}
            if version == data_sample.OLDEST_SERVED_VERSION:
                self.assertNotIn("not checked", self.check_config(0).stderr)
            else:
                error = self.check_config(2).stderr
                self.assertIn(f"is at cluster version {version},", error)
                self.assertIn("bessemer cluster upgrade", error)
            files = [it for it in (self.node.directory / "data").rglob("*") if it.is_file()]
            self.assertEqual({file: file.stat().st_mtime_ns for file in files}, before)

    def test_config_check_sees_an_upgrade_that_is_only_in_the_log(self):
        self.unpack(1)
        self.start()
        self.check_config(2)
        self.cli("cluster", "upgrade", status=0)
        self.assertNotIn("not checked", self.check_config(0).stderr)
        self.node.kill()
        self.assertNotIn("not checked", self.check_config(0).stderr)

    def test_doctor_fails_on_the_data_of_a_stopped_node(self):
        self.unpack(4)
        report = bessemer("doctor", "--config", self.node.write_config(), status=1)
        self.assertIn("is at cluster version 4,", " ".join(report.stdout.split()))

    def test_a_printed_configuration_with_a_token_file_passes_the_check(self):
        [self.node] = self.create_nodes(1)
        token, printed = self.directory / "admin.token", self.directory / "printed.toml"
        token.write_text(self.node.config.pop("admin_token"))
        self.node.config["admin_token_file"] = str(token)
        printed.write_text(bessemer("config", "print", "--config", self.node.write_config()).stdout)
        self.assertNotIn(ADMIN_TOKEN, printed.read_text())
        bessemer("config", "check", "--config", printed)

    def test_a_recovery_serves_without_an_upgrade(self):
        self.unpack(1)
        config = self.node.write_config()
        bessemer("cluster", "recover", "--config", config, "--yes", env=self.node.environment)
        self.node.start()
        self.wait_ready()
        status = self.ok(self.node.call("GET", "/v1/cluster"))
        self.assertEqual(status["cluster_version"], data_sample.OLDEST_SERVED_VERSION)

    def test_dev_upgrades_to_the_newest_version(self):
        self.create_nodes(1)
        dev = Cluster(binary(), self.directory / "dev", nodes=1)
        backup = data_sample.TESTS / "compat/backup-1/sample.backup"
        dev.extra_arguments = ["--restore", str(backup)]
        self.addCleanup(dev.stop)
        dev.start()
        status = bessemer("cluster", "status", "--dir", dev.directory, "--json")
        self.assertEqual(json.loads(status.stdout)["cluster_version"], data_sample.NEWEST_VERSION)
        log = (dev.directory / "supervisor.log").read_text()
        self.assertIn("raised the cluster version", log)

    def test_dev_resumes_a_directory_below_the_oldest_served_version(self):
        self.create_nodes(1)
        dev = Cluster(binary(), self.directory / "dev", nodes=1)
        self.addCleanup(dev.stop)
        dev.start().stop()
        shutil.rmtree(dev.directory / "node-1/data")
        sample = data_sample.TESTS / "compat/format-1/data.tar.gz"
        execute("tar", "-xzf", sample, "-C", dev.directory / "node-1")
        plan = dev.directory / "dev.json"
        plan.write_text(json.dumps(json.loads(plan.read_text()) | {"cluster_id": "sample"}))
        dev.start()
        self.assertIn("frozen", bessemer("project", "list", "--dir", dev.directory).stdout)

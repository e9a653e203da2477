"""`bessemer doctor` on real nodes, healthy and with faults."""

import json
import os
import pathlib
import shutil
import signal
import socket

import pytest

from fake_engine import FakeEngine
from testkit import ADMIN_TOKEN, binary, free_ports, toml_value, wait_until
from tls_support import GeneratedNode, GeneratingTest

# Their verdicts depend on the machine that runs the tests.
OF_HOST = {"fsync", "disk", "open_files", "cgroups"}
OF_NODE = OF_HOST | {"members", "clock", "config", "certificates", "file_modes", "engine", "egress"}
OF_NODE |= {"images"}


class Report:
    def __init__(self, done):
        self.code, self.text = done.returncode, done.stdout + done.stderr
        self.findings = json.loads(done.stdout)["findings"] if done.stdout else []

    def of(self, check, node=None):
        """Status, message and fix of each finding of a check, as one text."""
        found = (it for it in self.findings if (it["check"], it["node"]) == (check, node))
        return "\n".join(f"{it['status']}: {it['message']} | {it['fix']}" for it in found)

    def problems(self):
        """The checks with something to fix."""
        return {it["check"] for it in self.findings if it["fix"]} - OF_HOST


@pytest.mark.nightly("long-operations")
class DoctorTest(GeneratingTest):
    def doctor(self, *words, **options):
        return Report(self.cli("doctor", "--json", *words, **options))

    def local(self, file):
        return self.doctor("--config", file, token="")

    def wait_for(self, check, node, words, **options):
        """The first report in which a finding of the check has `words`."""
        reports = []

        def found():
            reports.append(self.doctor(**options))
            return words in reports[-1].of(check, node)

        try:
            wait_until(f"{check}: {words}", 90, found)
        except Exception as error:
            self.fail(f"{error}: {reports[-1].text}")
        return reports[-1]

    def files(self, directory):
        stats = {path: path.stat() for path in [directory, *directory.rglob("*")]}
        return {path: (it.st_mtime_ns, it.st_size, it.st_mode) for path, it in stats.items()}

    @pytest.mark.root
    def test_a_generated_cluster_before_its_start_healthy_and_with_bad_files(self):
        port = free_ports(3)
        ports = ("--http-port", port, "--peer-port", port + 1, "--ops-port", port + 2)
        written = self.generate("init", "127.0.0.1", "127.0.0.2", "127.0.0.3", *ports)
        self.nodes = [GeneratedNode(self.work, written, it, port + 2) for it in written["nodes"]]
        first, before = self.nodes[0], self.files(self.out)
        report = self.local(first.file)
        self.assertEqual((report.code, report.problems()), (0, set()), report.text)
        for check in ("config", "certificates", "file_modes", "data", "ports", "isolation"):
            self.assertRegex(report.of(check), "^ok: ")
        self.assertEqual(self.files(self.out), before)

        for node in self.nodes:
            self.addCleanup(node.kill)
            node.start()
        self.wait_ready()
        words = ("--ca-file", written["ca_file"])
        access = {"nodes": [first], "token": first.admin_token}

        def healthy():
            report = self.doctor(*words, **access)
            return report.problems() <= {"backup"} and report

        report = wait_until("no false alarm", 60, healthy)
        self.assertEqual(report.code, 0, report.text)
        self.assertRegex(report.of("backup"), "^warning: no backups are scheduled")
        for node in (1, 2, 3):
            self.assertEqual({it["check"] for it in report.findings if it["node"] == node}, OF_NODE)
            self.assertRegex(report.of("fsync", node), r"median [\d.]+ ms")
        self.assertEqual(self.doctor("--strict", *words, **access).code, 1)
        report = self.local(first.file)
        self.assertIn(f"ok: running as process {first.process.pid}", report.of("process"))
        self.assertRegex(report.of("quorum"), "^ok: ")
        report = self.doctor(**access)
        self.assertEqual(report.code, 8)
        self.assertIn("--ca-file", report.of("connection"))

        self.generate("renew", "--days", 3)
        key = self.out / "node-2/node.key"
        for path in (self.work, self.out, key.parent, key):
            path.chmod(0o755)
        done = self.cli("doctor", *words, **access)
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stdout, r"failure +certificates +node 3: .*pem expires in [23] days")
        self.assertRegex(done.stdout, rf"file_modes +node 2: .*0755.*\n +fix: .*chmod 600 {key}")
        self.assertRegex(done.stdout, r"ok +members +nodes 1, 2, 3: ")
        self.assertRegex(done.stdout, r"warning +config +node 2: .*allows task_user to read")
        self.assertNotIn(first.admin_token, done.stdout)

    def test_a_frozen_node_a_lost_quorum_and_no_node(self):
        first, second, third = self.start_cluster()
        operator = self.cli("token", "create", "--operator", "--name", "o").stdout.strip()
        self.assertEqual(self.doctor(token=self.create_project()).code, 6)
        self.assertEqual(self.doctor(token="not-a-token").code, 5)

        third.process.send_signal(signal.SIGSTOP)
        report = self.wait_for("members", 3, "failure: down", nodes=[first], token=operator)
        self.assertEqual(report.code, 1)
        self.assertIn("one more failure", report.of("quorum"))
        self.assertRegex(report.of("node", 3), "^skipped: not examined")
        self.assertEqual([it for it in report.findings if it["node"] == 3 and not it["fix"]], [])

        third.kill()
        second.kill()
        report = self.wait_for("quorum", None, "failure: no quorum: 1 of 3", token=operator)
        self.assertRegex(report.of("file_modes", 1), "^(ok|warning): ")
        for check, node in (("clock", 1), ("egress", None), ("runners", None)):
            self.assertRegex(report.of(check, node), "^skipped: .*quorum")

        first.kill()
        report = self.doctor()
        self.assertEqual((report.code, report.problems()), (8, {"connection"}))

        data = pathlib.Path(first.config["data_dir"])
        before = self.files(data)
        with socket.create_server(("127.0.0.1", int(first.ops.split(":")[1]))):
            report = self.local(first.write_config())
        self.assertRegex(report.of("process"), "^warning: the node is not running")
        self.assertRegex(report.of("ports"), "^failure: cannot listen on ops_listen")
        self.assertRegex(report.of("data"), "^ok: belongs to node 1")
        second.config["data_dir"] = str(data)
        report = self.local(second.write_config())
        self.assertRegex(report.of("data"), "^failure: .*belongs to node 1, not to node 2")
        self.assertEqual(self.files(data), before)

    @pytest.mark.nightly("long-operations")
    def test_a_node_that_lost_its_disk_is_to_be_replaced(self):
        self.start_cluster()
        leader = self.leader()
        operator = self.cli("token", "create", "--operator", "--name", "o").stdout.strip()
        wiped = next(node for node in self.nodes if node is not leader)
        wiped.kill()
        shutil.rmtree(wiped.directory / "data")
        self.assertRegex(self.local(wiped.write_config()).of("data"), "^ok: empty")
        wiped.start()
        self.assertNotEqual(wiped.process.wait(60), 0)
        wiped.start()
        expected = "^failure: a peer rejected .*disk lost data.*replacing-a-node"
        report = self.wait_for("members", wiped.id, "a peer rejected", nodes=[leader])
        self.assertRegex(report.of("members", wiped.id), expected)
        self.assertRegex(self.local(wiped.write_config()).of("quorum"), expected)
        self.assertRegex(self.doctor(token=operator).of("members", wiped.id), expected)
        self.assertIn("disk lost data", self.doctor(token=operator, nodes=[wiped]).of("connection"))

    def test_a_certificate_for_another_host(self):
        port = free_ports(3)
        ports = ("--http-port", port, "--peer-port", port + 1, "--ops-port", port + 2)
        written = self.generate("init", "127.0.0.1", "--no-tasks", *ports)
        self.nodes = [GeneratedNode(self.work, written, it, port + 2) for it in written["nodes"]]
        file = pathlib.Path(self.nodes[0].file)
        self.assertRegex(self.local(file).of("certificates"), "^ok: ")
        file.write_text(file.read_text().replace("127.0.0.1:", "127.0.0.2:"))
        found = self.local(file).of("certificates")
        self.assertRegex(found, "^warning: tls_cert_file .* not valid for 127.0.0.2.*addresses$")

    @pytest.mark.quick
    def test_each_node_reports_its_own_faults(self):
        first, second, third = self.create_nodes()
        first.program = ["prlimit", "--nofile=256:256", *first.program]
        second.config["container_engine"] = str(self.work / "engine")
        third.shift_clock(3 * 10**9)
        for node in self.nodes:
            node.start()
        self.wait_ready()
        second.config["threads"] = 2
        second.write_config()
        third.config["\x1b[2J"] = 1
        third.write_config()
        report = self.wait_for("clock", 3, "failure: the clock is")
        self.assertRegex(report.of("clock", 1), "^ok: ")
        self.assertRegex(report.of("open_files", 1), "^failure: the limit is 256 .*LimitNOFILE")
        self.assertRegex(report.of("engine", 2), "^failure: .*/engine cannot be used")
        self.assertIn("changes to threads are not in effect", report.of("config", 2))
        self.assertRegex(report.of("config", 3), "^failure: the next start will fail")
        self.assertIn("limit is 256", self.local(first.directory / "node.toml").of("open_files"))

        for words in (("cluster", "pause", "--tasks"), ("runner", "drain", "node-1")):
            self.assertEqual(self.cli(*words).returncode, 0)
        self.wait_for("cluster", 1, "warning: task starts are paused | Run `bessemer cluster")
        self.wait_for("runners", None, "warning: 1 runner drained: node-1")

        engine = FakeEngine(self.work / "engine")
        self.addCleanup(engine.close)
        engine.replies = {"/version": {"ApiVersion": "1.41"}, "/info": {}}
        report = self.wait_for("engine", 2, "ok: ")
        self.assertRegex(report.of("images", 2), "^warning: .*bessemer/sh.*container_images")
        engine.replies["/info"] = {"Driver": "vfs"}
        self.wait_for("engine", 2, "| Use overlay2")

    def test_a_low_disk_and_backups_that_start_to_fail(self):
        target = self.work / "backups"
        target.mkdir()
        (node,) = self.start_cluster(1, backup_target=str(target), backup_interval_s=1)
        self.wait_for("backup", None, "ok: the newest backup is")
        node.kill()
        target.rename(self.work / "unmounted")
        target.write_text("not a directory")
        node.config["disk_low_water_bytes"] = 1 << 60
        node.start()
        self.wait_ready()
        report = self.wait_for("backup", None, "failure: scheduled backups fail on node 1")
        self.assertRegex(report.of("disk", 1), "^failure: .*below disk_low_water_bytes")

    def test_a_dedicated_runner(self):
        token, file = self.work / "runner.token", self.work / "runner.toml"
        tokens = self.work / "runner.tokens"
        for path in (token, tokens):
            path.touch(0o600)
            path.write_text("the-token-of-a-runner")
        (node,) = self.start_cluster(1, runner_tokens_file=str(tokens))
        config = {"nodes": node.http, "token_file": str(token), "data_dir": str(self.work / "run")}
        config["insecure_tasks"] = True

        def examine(**changes):
            lines = (f"{key} = {toml_value(it)}\n" for key, it in (config | changes).items())
            file.write_text("".join(lines))
            return self.local(file)

        report = examine()
        self.assertEqual((report.code, report.problems()), (0, {"config"}), report.text)
        self.assertRegex(report.of("connection"), "^ok: ")
        self.assertFalse((self.work / "run").exists())
        if os.geteuid() == 0:
            (self.work / "run").mkdir()
            os.chown(self.work / "run", 54321, 54321)
            self.assertIn(f"chown 54321 {token}", examine().of("file_modes"))
        # 192.0.2.1 is reserved for documentation, so no interface has it.
        report = examine(egress_addresses="192.0.2.1")
        self.assertRegex(report.of("egress"), "^failure: .*192.0.2.1")
        self.generate("init", "mq.example.com")
        environment = self.work / "bessemer.env"
        environment.write_text(f'BESSEMER_CA_FILE="{self.out}/ca.pem"\nAWS_SECRET_ACCESS_KEY=x\n')
        environment.chmod(0o640)
        report = examine()
        self.assertRegex(report.of("certificates"), r"^ok: valid for 36\d\d days")
        self.assertIn(f"chmod 600 {environment}", report.of("file_modes"))
        environment.unlink()
        token.write_text(ADMIN_TOKEN)
        self.assertRegex(examine().of("connection"), "^failure: .*not a runner token")

    def test_a_file_that_cannot_be_used(self):
        file = self.work / "node.toml"
        self.run_program(binary(), "doctor", "--config", file, status=2)
        for text in ("node_id = ", '"\\u001b[2J" = 1', "node_id = 1\ndata_dir = 'd'\ngroups = 0"):
            file.write_text(text)
            printed = self.run_program(binary(), "doctor", "--config", file, status=1).stdout
            self.assertRegex(printed, r"failure +config +the next start will fail")
            self.assertRegex(printed, r"1 failure, 0 warnings, 0 ok, 9 skipped")
            self.assertNotIn("\x1b", printed)

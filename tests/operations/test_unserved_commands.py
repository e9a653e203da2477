"""What the CLI reports about a cluster below the oldest served version."""

import json
import pathlib

import data_sample
from testkit import ClusterTest, bessemer, execute, wait_until
from testkit.receiver import Receiver, Reply

UPGRADE = "`bessemer cluster upgrade`"
MANIFEST = 'name = "unserved"\nqueues.unserved = {}\n'


class UnservedCommands(ClusterTest):
    def failures(self, *flags: str) -> list[dict]:
        findings = json.loads(self.cli("doctor", "--json", *flags).stdout)["findings"]
        return [it for it in findings if it["status"] == "failure"]

    def test_commands_name_the_upgrade_until_it_is_done(self) -> None:
        sample = data_sample.TESTS / "compat/format-4"
        record = json.loads((sample / "api.json").read_text())
        [node] = self.create_nodes(1, **data_sample.CONFIG)
        data_sample.set_keys(node, record["encryption_key"])
        execute("tar", "-xzf", sample / "data.tar.gz", "-C", node.directory)
        node.start()
        wait_until("the node awaits its upgrade", 60, node.awaits_upgrade)
        manifest = self.directory / "bessemer.app.toml"
        manifest.write_text(MANIFEST)
        deploy = "deploy", "--project", "active", "--file", manifest

        status = self.cli("cluster", "status", status=0)
        self.assertRegex(status.stdout, r"cluster_version +4\n")
        self.assertIn(f"only from version 6. Run {UPGRADE}", status.stderr)
        for flags in [], ["--smoke"], ["--config", str(node.write_config())]:
            [failure] = [it for it in self.failures(*flags) if it["check"] == "versions"]
            self.assertIn("serve nothing", failure["message"])
            self.assertIn(UPGRADE, failure["fix"])
        self.assertIn(UPGRADE, self.cli(*deploy, status=1).stderr)
        token = record["unfinished"]["worker_token"]
        worker = self.cli("worker", "--project", "active", "--", "true", token=token, status=1)
        self.assertIn(UPGRADE, worker.stderr)

        self.cli("cluster", "upgrade", status=0)
        self.assertNotIn(UPGRADE, self.cli("cluster", "status", status=0).stderr)
        self.assertNotIn("versions", [it["check"] for it in self.failures()])
        self.cli(*deploy, status=0)


def test_a_deploy_writes_nothing_to_nodes_that_report_no_version(tmp_path: pathlib.Path) -> None:
    (tmp_path / "bessemer.app.toml").write_text(MANIFEST)
    project = "0" * 24
    base = f"/v1/projects/{project}"
    lists = "secrets routes schedules applications applications/unserved/history"
    with Receiver() as node:
        for path in ["", "/queues/unserved", *(f"/{name}" for name in lists.split())]:
            node.script(base + path, Reply(body=b"{}"))
        env = {"BESSEMER_URL": node.url(""), "BESSEMER_TOKEN": "t", "BESSEMER_PROJECT": project}
        error = bessemer("deploy", "--file", tmp_path, env=env, status=1).stderr
        assert "the cluster is below version" in error
        assert UPGRADE in error
        assert node.requests(f"{base}/applications/unserved") == []

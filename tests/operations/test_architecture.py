"""Native dependencies restrict placement, from cluster version 4."""

import json
import platform

import data_sample
from package_build_support import BuildTest
from testkit import ClusterTest, Node, execute, wait_until

OWN = platform.machine()
OTHER = "aarch64" if OWN == "x86_64" else "x86_64"


class Architecture(BuildTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        sample = data_sample.TESTS / "compat/format-3"
        record = json.loads((sample / "api.json").read_text())
        [node] = owner.create_nodes(1, **data_sample.CONFIG)
        data_sample.set_clock(node, record["log_time_ms"] + 60_000)
        data_sample.set_keys(node, record["encryption_key"])
        execute("tar", "-xzf", sample / "data.tar.gz", "-C", node.directory)
        node.start()
        owner.wait_ready()
        return [node]

    def test_native_code_waits_for_its_architecture(self) -> None:
        for cpu in OWN, OTHER:
            self.wheel("top", tag=f"py3-none-manylinux2014_{cpu}")
        self.write({"requirements.txt": "top"})
        self.manifest()
        self.bessemer("deploy")
        self.assertIsNone(self.architecture())

        self.cli("cluster", "upgrade", status=0)
        wait_until("the runner's CPU", 60, lambda: OWN in self.cli("runner", "list").stdout)
        self.assertIn(f'architecture none -> "{OWN}"', self.output("deploy"))
        self.assertIn("1 unchanged", self.output("deploy"))

        self.manifest(platform=OTHER)
        advice = f'needs an {OTHER} runner.*set platform = "{OWN}".*--move-waiting'
        self.assertRegex(self.bessemer("deploy").stderr, advice)
        task = self.output("task", "submit", "hello").strip()
        self.ok(self.call("PUT", f"{self.v1}/queues/q", {"worker": {"code": "hello"}}))
        self.bessemer("queue", "post", "q", "x")
        for command in ("task", "explain", task), ("queue", "explain", "q"), ("attention",):
            self.assertRegex(" ".join(self.run_cli(*command).stdout.split()), advice)

        self.bessemer("app", "rollback", "--move-waiting")
        self.assertEqual(self.architecture(), OWN)
        self.bessemer("task", "wait", task)
        self.bessemer("code", "upload", "hello", "--keep-settings", "--architecture", OTHER)
        self.assertEqual(self.architecture(), OTHER)
        unknown = {"command": "true", "architecture": "other"}
        self.assertEqual(self.call("PUT", f"{self.v1}/codes/hello", unknown).status, 400)

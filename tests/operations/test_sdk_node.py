"""The Node SDK. Most assertions are in sdk/node/test."""

import json
import shutil
import tomllib
import unittest

import pytest

import sdk_support
from testkit import ProjectTest
from testkit.cli import ROOT, execute

SDK = ROOT / "sdk/node"


class WithoutCluster(unittest.TestCase):
    def test_input(self):
        execute("node", SDK / "test/input.test.mjs")

    def test_failover(self):
        execute("node", SDK / "test/failover.test.mjs")

    def test_it_has_the_version_of_the_server(self):
        workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
        package = json.loads((SDK / "package.json").read_text())
        self.assertEqual(package["version"], workspace["package"]["version"])


class Deployed(ProjectTest):
    @classmethod
    def launch(cls, owner):
        return cls.launch_dev({})

    def test_an_application_with_the_packed_sdk(self):
        shutil.copytree(SDK / "test/app", self.work, dirs_exist_ok=True)
        (self.work / "package.json").write_text("{}")
        self.execute("npm", "install", "--offline", "--no-audit", "--install-links", SDK)
        self.bessemer("deploy")
        limits = self.ok(self.call("GET", f"{self.v1}/codes/echo"))["limits"]
        self.assertEqual(limits, {"key_concurrency": 2, "rate": "1000/s"})

        self.execute("node", "cluster.mjs")

        self.assertEqual(json.loads(self.output("code", "invoke", "echo", "Ada")), ["Ada"])
        program = 'require("bessemer").remote("halve").invoke(8).then(console.log)'
        development = {"BESSEMER_DIR": str(self.directory / "cluster")}
        self.assertEqual(
            execute("node", "-e", program, cwd=self.work, env=development).stdout, "4\n"
        )


@pytest.mark.slow
class Failover(sdk_support.LeaderKill):
    def test_no_task_is_lost_or_doubled_by_a_leader_kill(self):
        self.submit_through_leader_kill(["node", SDK / "test/leader-kill.mjs"])

"""Native dependencies restrict placement."""

import platform

import pytest

from package_build_support import BuildTest
from testkit import wait_until

OWN = platform.machine()
OTHER = "aarch64" if OWN == "x86_64" else "x86_64"


@pytest.mark.nightly("long-operations")
class Architecture(BuildTest):
    def test_native_code_waits_for_its_architecture(self) -> None:
        for cpu in OWN, OTHER:
            self.wheel("top", tag=f"py3-none-manylinux2014_{cpu}")
        self.write({"requirements.txt": "top"})
        self.manifest()
        wait_until("the runner's CPU", 60, lambda: OWN in self.cli("runner", "list").stdout)
        self.bessemer("deploy")
        self.assertEqual(self.architecture(), OWN)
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

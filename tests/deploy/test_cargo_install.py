"""`cargo install --locked --git` of the last commit gives a working binary with that commit."""

import os
import tempfile

import test_packages_sdks as sdks
from package_support import QUEUE_AND_TASK, ROOT, free_ports, own_environment, run


class CargoInstall(sdks.User):
    def install_sdk(self):
        """From the same repository, so this test needs no packages."""
        self.install_sdk_from_git()

    def test_it_builds_outside_the_checkout(self):
        if not (ROOT / ".git").exists():
            self.skipTest("not a git checkout")
        directory = self.enterContext(tempfile.TemporaryDirectory())
        commit = run("git", "rev-parse", "HEAD", cwd=ROOT).stdout.strip()
        # A user has neither ./dev's RocksDB nor its build directory.
        environment = {
            name: value
            for name, value in own_environment().items()
            if not name.startswith(("ROCKSDB_", "JEMALLOC_", "CARGO_TARGET_DIR"))
        }
        source = ["--git", ROOT.as_uri(), "--rev", commit]
        install = ["cargo", "install", "--locked", *source, "--root", directory, "bessemer"]
        run(*install, cwd=directory, env=environment, timeout=7000)

        self.assertEqual(os.listdir(f"{directory}/bin"), ["bessemer"])
        environment["PATH"] = f"{directory}/bin:{environment['PATH']}"
        environment |= {"TMPDIR": directory, "HOME": directory, "PORT": str(free_ports(10))}
        version = run("bessemer", "--version", env=environment).stdout
        self.assertIn(f"(commit {commit[:12]})", version)
        output = run("bash", "-euc", QUEUE_AND_TASK, env=environment).stdout
        self.assertIn("a-message", output)
        self.assertIn("hello, world", output)
        self.follow_tutorial_with(f"{directory}/bin/bessemer")

"""The wheels, the npm tarball and the image, used as the manual says, outside the checkout."""

import contextlib
import json
import os
import pathlib
import re
import sys
import tempfile
import unittest

import pytest

import package_support as support
import readme
from package_support import ROOT, blocks, package, run, wait_until
from testkit import Cluster

INSTALL, TUTORIAL = "docs/start/install.md", "docs/start/tutorial.md"
CXX_PROGRAM = """
#include <condition_variable>
#include <cstdio>
int main(int, char **names) { auto name = names[0]; std::unique_lock<std::mutex> lock; CALL; }
"""
PACK_WHEEL = """
import pathlib, sys, build, release
prefix = pathlib.Path(sys.argv[1])
(prefix / "share/doc/bessemer").mkdir(parents=True)
for name in release.LEGAL_FILES:
    (prefix / "share/doc/bessemer" / name).touch()
build.wheel(release.Release("1.0", "unknown", 0), prefix, prefix)
"""


def assert_auditwheel_agrees(wheel: pathlib.Path) -> None:
    shown = " ".join(run(sys.executable, "-m", "auditwheel", "show", wheel).stdout.split())
    assert f'following platform tag: "{wheel.stem.split("-")[-1]}"' in shown


class User(unittest.TestCase):
    """A home directory with the packages, and an environment that knows nothing of the checkout."""

    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.home / "packages").symlink_to(os.environ["BESSEMER_PACKAGES"])
        (self.home / "app").mkdir()
        path = f"{self.home}/venv/bin:{os.environ['PATH']}"
        self.env = {"HOME": str(self.home), "PATH": path, "PIP_NO_INDEX": "1"}

    def sh(self, script, directory="."):
        shell = readme.INTERPRETERS["sh"]
        return run(*shell, script, env=self.env, cwd=self.home / directory).stdout

    def install_wheels(self):
        self.sh(blocks(INSTALL, "## Wheel")[0])

    def install_sdk(self):
        self.sh("python3 -m venv venv; pip install packages/*-any.whl")

    def install_sdk_from_git(self):
        self.sh("python3 -m venv venv")
        command = blocks(INSTALL, "## SDKs")[1]
        command = command.replace("https://example.com/bessemer.git", ROOT.as_uri())
        # With the user's pip settings, because it downloads the build backend.
        env = os.environ | {"PATH": self.env["PATH"], "PYTHONPATH": ""}
        run(*readme.INTERPRETERS["sh"], command, env=env, cwd=self.home)

    def follow_tutorial(self, adapt=str):
        examples, _ = readme.parse(TUTORIAL, adapt((ROOT / TUTORIAL).read_text()))
        self.assertIn("failover.py", examples[-1].code)
        with contextlib.closing(readme.follow(examples, self.env, str(self.home / "app"))) as steps:
            for example, wrong in steps:
                self.assertIsNone(wrong, example.place)

    def follow_tutorial_with(self, program):
        """With the SDK, and a program that was not installed by pip."""
        self.install_sdk()
        (self.home / "venv/bin/bessemer").symlink_to(program)
        self.start_cluster()
        self.follow_tutorial()

    def start_cluster(self):
        self.env["BESSEMER_DIR"] = directory = str(self.home / "cluster")
        cluster = Cluster(self.home / "venv/bin/bessemer", directory, stable=True)
        cluster.extra_environment = self.env | {"PYTHONPATH": ""}
        self.enterContext(cluster)


class Installed(User):
    def test_the_wheels_alone_run_the_tutorial(self):
        self.install_wheels()
        self.start_cluster()
        self.assertIn(f"{self.home}/venv/", self.sh("python3 -c 'import bessemer as b; print(b)'"))
        self.follow_tutorial()

    def test_the_tarball_runs_the_tutorial(self):
        tarball = package("bessemer-[0-9]*.tar.gz")
        run("tar", "-C", self.home, "--strip-components=1", "-xf", tarball)
        self.follow_tutorial_with(self.home / "bin/bessemer")

    def test_the_debian_package_runs_the_tutorial(self):
        run("dpkg-deb", "--extract", package("*.deb"), self.home)
        self.follow_tutorial_with(self.home / "usr/bin/bessemer")

    def test_the_npm_tarball_deploys_and_submits(self):
        self.install_wheels()
        self.start_cluster()
        self.sh(f"bessemer init node; npm install --offline --no-audit {package('*.tgz')}", "app")
        self.sh("bessemer deploy", "app")
        submit = 'import("./tasks.mjs").then(m => m.hello.submit("Ada").result()).then(console.log)'
        self.assertEqual(self.sh(f"node -e '{submit}'", "app"), "hello, Ada\n")

    def test_the_sdk_installs_from_a_git_url(self):
        if not (ROOT / ".git").exists():
            self.skipTest("the sources are not a git repository")
        self.install_sdk_from_git()
        sdk = json.loads(self.sh("python3 -m bessemer.describe"))["sdk"]
        self.assertIn(f"{self.home}/venv/", sdk["path"])

    def test_auditwheel_finds_the_same_platform_tag(self):
        assert_auditwheel_agrees(package("*_server-*.whl"))


@pytest.mark.parametrize("call", ["puts(name)", "std::condition_variable().wait(lock)"])
def test_the_platform_tag_follows_the_symbols_of_glibc_and_libstdcxx(call, tmp_path):
    (tmp_path / "main.cc").write_text(CXX_PROGRAM.replace("CALL", call))
    (tmp_path / "bin").mkdir()
    run("g++", "main.cc", "-o", "bin/bessemer", cwd=tmp_path)
    run(sys.executable, "-c", PACK_WHEEL, tmp_path, cwd=ROOT / "deploy/packaging")
    (wheel,) = tmp_path.glob("*.whl")
    assert_auditwheel_agrees(wheel)


class ClusterInDocker(User, support.DockerTest):
    def test_the_instructions_for_macos_run_the_tutorial(self):
        name, port = support.unique("dev"), support.free_ports(3)
        replacements = {
            # The official image would need a registry.
            "python:3.12-slim": self.debian_image("python3"),
            f"bessemer:{package('*-image.tar').name.split('-')[1]}": self.bessemer_image(),
            "bessemer-dev": name,
            "8080": str(port),
            "8082": str(port + 2),
        }
        _, start, connect = blocks(INSTALL, "## macOS")
        pattern = re.compile("|".join(map(re.escape, replacements)))

        def adapt(text):
            text = text.replace('sys.platform == "darwin"', "True")
            text = text.replace("background: ready\nbessemer worker", "run\nbessemer deploy")
            return pattern.sub(lambda found: replacements[found[0]], text)

        self.remove_later("rmi", name)
        self.remove_later("rm", "--force", name)
        self.install_wheels()
        self.sh(adapt(start))
        wait_until("the cluster", 120, lambda: "ready after" in run("docker", "logs", name).stdout)
        self.sh(adapt(connect))
        self.env["XDG_DATA_HOME"] = str(self.home / ".local/share")
        self.follow_tutorial(adapt)

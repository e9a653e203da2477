"""The packages under test, and containers of a minimal Debian to install them in.

`BESSEMER_PACKAGES` names the output of `./dev package`. Containers have no route to the outside.
"""

import os
import pathlib
import re
import secrets
import shutil
import subprocess
import tempfile
import unittest

from testkit import ROOT, free_ports, own_environment, request, wait_until

__all__ = ["free_ports", "own_environment", "request", "wait_until"]

SUITE = "bookworm"
DEBIAN_PACKAGES = "systemd,dbus,openssh-server,sudo,procps,ca-certificates"
BOOT = """
for tree in $(awk '$3 ~ /^cgroup/ { print $2 }' /proc/mounts); do
  mount -o remount,bind,rw "$tree"
done
exec /lib/systemd/systemd
"""
# Needs only `bessemer` on the PATH. The cluster stops with the shell.
QUEUE_AND_TASK = """
cd "$(mktemp -d)"
export BESSEMER_DIR=$PWD/cluster
bessemer dev --dir "$BESSEMER_DIR" --http-port "${PORT:-18080}" > log 2>&1 &
trap 'kill $!; wait' EXIT
tries=0
until bessemer queue post mail a-message 2> /dev/null; do
  tries=$((tries + 1))
  [ $tries -lt 240 ] || { cat log; exit 1; }
  sleep 0.5
done
bessemer queue reserve mail
echo 'echo "hello, $(cat "$PAYLOAD_FILE")"' > hello.sh
bessemer code upload hello hello.sh
bessemer task submit hello world --follow
"""


def package(pattern):
    (path,) = pathlib.Path(os.environ["BESSEMER_PACKAGES"]).glob(pattern)
    return path


def run(*command, check=True, timeout=600, **options):
    """Returns the finished process, with both of its outputs in `stdout`."""
    if "input" not in options:
        options["stdin"] = subprocess.DEVNULL
    done = subprocess.run(
        command,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=timeout,
        **options,
    )
    if check and done.returncode != 0:
        raise AssertionError(f"{command} exited with {done.returncode}:\n{done.stdout}")
    return done


def blocks(page, heading, language="sh"):
    """The code blocks of a page, from the line `heading` to the next heading."""
    section = (ROOT / page).read_text().split(f"{heading}\n", 1)[1].split("\n## ")[0]
    found = re.findall(rf"^```{language}\b.*\n((?:.*\n)*?)```$", section, re.MULTILINE)
    assert found, f"{page} has no {language} block under {heading}"
    return found


def unique(what):
    return f"bessemer-test-{what}-{secrets.token_hex(4)}"


def debian_archive(only=None, name=None):
    """A minimal Debian with the packages `only`, or else with `DEBIAN_PACKAGES`."""
    cache = pathlib.Path(os.environ["BESSEMER_TEST_CACHE"])
    path = cache / (f"debian-{SUITE}-{name or only}.tar" if only else f"debian-{SUITE}.tar")
    if not path.exists():
        with tempfile.TemporaryDirectory() as directory:
            root = f"{directory}/root"
            options = ["--variant=minbase", f"--include={only or DEBIAN_PACKAGES}"]
            run("debootstrap", *options, SUITE, root, timeout=1500)
            run("tar", "-C", root, "--exclude=*.deb", "-cf", path.with_suffix(".new"), ".")
        path.with_suffix(".new").rename(path)
    return path


class DockerTest(unittest.TestCase):
    """Whatever these methods create is removed after the class's last test."""

    @classmethod
    def setUpClass(cls):
        if os.geteuid() != 0 or not shutil.which("docker"):
            raise unittest.SkipTest("needs root and Docker")
        if run("docker", "info", check=False).returncode != 0:
            raise unittest.SkipTest("the Docker engine does not respond")

    @classmethod
    def remove_later(cls, *arguments):
        cls.addClassCleanup(run, "docker", *arguments, check=False)

    @classmethod
    def debian_image(cls, only=None):
        return cls.import_image(debian_archive(only))

    @classmethod
    def import_image(cls, archive):
        name = unique("debian")
        cls.remove_later("rmi", name)
        run("docker", "import", "--change", f"LABEL test={name}", archive, name)
        return name

    @classmethod
    def bessemer_image(cls):
        """Loads the image under a name of its own, and leaves its usual name as it was."""
        archive, name = package("*-image.tar"), unique("image")
        tag = f"bessemer:{archive.name.split('-')[1]}"
        before = run("docker", "images", "--quiet", tag).stdout.strip()
        cls.remove_later("rmi", name)
        run("docker", "load", "--input", archive)
        run("docker", "tag", tag, name)
        run("docker", *(["tag", before, tag] if before else ["rmi", tag]))
        return name

    @classmethod
    def start(cls, *arguments):
        """`docker run` in the background, with the packages in /packages."""
        name = unique("container")
        cls.remove_later("rm", "--force", "--volumes", name)
        packages = f"--volume={package('SHA256SUMS').parent}:/packages:ro"
        run("docker", "run", "--detach", "--name", name, packages, *arguments)
        return Container(name)

    @classmethod
    def start_systemd(cls, image, network, host, *options, before=""):
        """Boots `image`, after the script `before`."""
        return cls.start(
            *[f"--network={network}", f"--network-alias={host}", f"--hostname={host}"],
            *["--cap-add=SYS_ADMIN", "--cgroupns=private", "--tmpfs=/run", "--tmpfs=/run/lock"],
            *["--env=container=docker", "--stop-signal=SIGRTMIN+3", "--dns=127.0.0.1"],
            *[*options, image, "sh", "-ec", before + BOOT],
        )

    def assert_ran_queue_and_task(self, output):
        self.assertIn("a-message", output)
        self.assertIn("hello, world", output)


class Container:
    def __init__(self, name):
        self.name = name

    def run(self, script, user="root", shell="bash", check=True):
        command = ["docker", "exec", "--user", user, self.name, shell, "-euo", "pipefail", "-c"]
        return run(*command, script, check=check)

    def sh(self, script, **options):
        return self.run(script, **options).stdout.strip()

    def write(self, path, text):
        run("docker", "exec", "--interactive", self.name, "tee", path, input=text)

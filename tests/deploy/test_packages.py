"""Each package, installed outside the checkout, runs a queue and a task."""

import pathlib
import re
import shutil
import sys
import tempfile
import unittest

import package_support as support
from package_support import QUEUE_AND_TASK, ROOT, blocks, package, run

TARBALL = "bessemer-[0-9]*.tar.gz"


class Files(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def unpack(self):
        run("tar", "-C", self.directory, "--strip-components=1", "-xf", package(TARBALL))
        return self.directory / "bin/bessemer"

    def build(self, binary, out, check=True):
        script = ROOT / "deploy/packaging/build.py"
        return run(sys.executable, script, "--binary", binary, "--out", out, check=check)

    def test_checksums_cover_all_packages(self):
        checked = run("sha256sum", "--check", "SHA256SUMS", cwd=package("SHA256SUMS").parent)
        patterns = ["*.deb", TARBALL, "*-image.tar", "*-any.whl", "*_server-*.whl", "*.tgz"]
        names = [package(pattern).name for pattern in patterns]
        self.assertCountEqual(checked.stdout.splitlines(), [f"{name}: OK" for name in names])

    def test_the_binary_is_stripped_and_its_shim_static(self):
        binary = self.unpack()
        # .debug_gdb_scripts is one file name in a loaded section, which strip keeps.
        sections = run("readelf", "--sections", "--wide", binary).stdout
        self.assertNotRegex(sections, r"\.symtab|\.debug_(?!gdb_scripts)")
        data, shim = binary.read_bytes(), self.directory / "shim"
        # The header of a 64-bit, little-endian executable.
        _, embedded = re.finditer(rb"(?s)\x7fELF\x02\x01\x01.{9}[\x02\x03]\x00", data)
        shim.write_bytes(data[embedded.start() :])
        headers = run("readelf", "--program-headers", shim).stdout
        self.assertIn("LOAD", headers)
        self.assertNotIn("INTERP", headers)

    def test_lintian_finds_no_error(self):
        if not shutil.which("lintian"):
            self.skipTest("lintian is missing")
        print(run("lintian", "--fail-on", "error", package("*.deb")).stdout)

    def test_the_same_binary_gives_the_same_packages(self):
        binary, outs = self.unpack(), [self.directory / "a", self.directory / "b"]
        for out in outs:
            self.build(binary, out)
        self.assertEqual(*((out / "SHA256SUMS").read_text() for out in outs))

    def test_another_program_is_refused(self):
        refused = self.build(shutil.which("true"), self.directory / "out", check=False)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("not bessemer", refused.stdout)
        self.assertEqual(list(self.directory.iterdir()), [])


class Installed(support.DockerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.debian, cls.image = cls.debian_image(), cls.bessemer_image()

    def install(self, heading):
        machine = self.start("--network=none", "--init", self.debian, "sleep", "1800")
        machine.run("cd /packages\n" + blocks("docs/start/install.md", heading)[0])
        self.assert_ran_queue_and_task(machine.sh(QUEUE_AND_TASK, user="nobody"))
        return machine

    def test_debian_package(self):
        machine = self.install("## Debian package")
        self.assertEqual(machine.sh("stat -c '%U %a' /var/lib/bessemer"), "bessemer 700")
        machine.run("zgrep -q reservation /usr/share/man/man1/bessemer-queue-ack.1.gz")
        machine.run("source /usr/share/bash-completion/completions/bessemer; complete -p bessemer")
        machine.run("zgrep -q librocksdb-sys /usr/share/doc/bessemer/THIRD-PARTY-LICENSES.gz")
        machine.run(
            "cd /usr/share; cmp {bessemer,doc/bessemer/deploy}/compose/compose.yaml\n"
            "grep -q /usr/share/bessemer/compose/ doc/bessemer/deploy/compose/README.md"
        )
        machine.run("cd /usr/share/bessemer/monitoring; ls dashboard.json rules/recording.yml")
        self.assertEqual(machine.sh("find /etc/systemd -name 'bessemer*'"), "")
        machine.run("apt-get purge --yes bessemer")
        self.assertEqual(machine.sh("find /etc /usr /var/lib -maxdepth 3 -name 'bessemer*'"), "")

    def test_tarball(self):
        self.install("## Tarball").run("test -s /usr/local/share/man/man1/bessemer.1")

    def test_image(self):
        self.assertRegex(run("docker", "run", "--rm", self.image, "--version").stdout, "commit")
        options = ["--network=none", "--cap-drop=ALL", "--entrypoint=sleep"]
        container = self.start(*options, self.image, "1800")
        self.assertEqual(container.sh("id -un", user="", shell="sh"), "bessemer")
        self.assert_ran_queue_and_task(container.sh(QUEUE_AND_TASK, user="", shell="sh"))
        container.run("touch /var/lib/bessemer/file", user="", shell="sh")
        count = container.sh("grep -c BEGIN /etc/ssl/certs/ca-certificates.crt", shell="sh")
        self.assertGreater(int(count), 50)

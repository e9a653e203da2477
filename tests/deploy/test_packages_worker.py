"""The tarball, the wheel and the npm package of the static program with the client and worker."""

import contextlib
import json
import os
import pathlib
import platform
import shutil
import signal
import sys
import tarfile
import zipfile
from collections.abc import Callable

import pytest

import package_support as support
from package_support import ROOT, blocks, package, run, wait_until
from static_worker_support import APPLICATION, WORKER, fill_root, unpack_static
from test_packages_sdks import INSTALL, User
from testkit import Cluster, binary, spawn, temporary_directory
from testkit.cli import process_is
from worker_command_support import Worker

MACHINE = platform.machine()
CPU = {"x86_64": "x64", "aarch64": "arm64"}[MACHINE]
WHEEL, NPM = f"worker/*_{MACHINE}.whl", f"worker/*-{CPU}-*.tgz"
# The program has about 21 MB. This limit catches a large new dependency.
PROGRAM_BYTES_MAX = 24_000_000
HEADING = "## Worker and client"
PYTHON_TASKS = """
import bessemer

@bessemer.task
def greet(name):
    return f"hello, {name}"
"""
NODE_MAIN = """
import { serve, task } from "bessemer";

await serve([task("greet", (name) => `hello, ${name}`)]);
console.error("serve has returned");
"""
NODE = """
bessemer cluster init node --no-tasks --out /var/lib/bessemer/cluster \
  --install-dir /var/lib/bessemer/cluster/node-1 --data-dir /var/lib/bessemer/data
exec bessemer node --config /var/lib/bessemer/cluster/node-1/bessemer.toml
"""
ADMIN = """
cd /var/lib/bessemer/cluster
export BESSEMER_URL=https://node:8080 BESSEMER_CA_FILE=ca.pem
export BESSEMER_TOKEN=$(head -n 1 admin.token)
"""


def repackage(program: pathlib.Path, out: pathlib.Path, machine: str = MACHINE) -> str:
    options = ["--binary", program, "--target", f"{machine}-unknown-linux-gnu", "--out", out]
    return run(sys.executable, ROOT / "deploy/packaging/client.py", *options, check=False).stdout


def test_all_packages_have_one_small_static_program_and_its_licenses(tmp_path):
    program = unpack_static(MACHINE, tmp_path)
    notices = (tmp_path / "share/doc/bessemer/THIRD-PARTY-LICENSES").read_bytes()
    with zipfile.ZipFile(package(WHEEL)) as wheel, tarfile.open(package(NPM)) as npm:
        in_wheel = {name.split("/")[-1]: wheel.read(name) for name in wheel.namelist()}
        in_npm = {it.name.split("/")[-1]: npm.extractfile(it).read() for it in npm if it.isfile()}
    for files in (in_wheel, in_npm):
        assert files["bessemer"] == program.read_bytes()
        assert files["THIRD-PARTY-LICENSES"] == notices
        assert {"LICENSE", "NOTICE"} < set(files)
    assert b"rustls" in notices
    assert b"GNU LESSER GENERAL PUBLIC LICENSE" in notices
    assert b"rocksdb" not in notices
    assert program.stat().st_size < PROGRAM_BYTES_MAX
    headers = run("readelf", "--program-headers", "--sections", "--dynamic", "-W", program).stdout
    assert not [word for word in ["INTERP", "NEEDED", ".symtab", ".debug_info"] if word in headers]


def test_the_packages_are_reproducible_and_have_checksums(tmp_path):
    sums = package("SHA256SUMS-client")
    run("sha256sum", "--check", sums, cwd=sums.parent)
    program, outs = unpack_static(MACHINE, tmp_path), [tmp_path / "a", tmp_path / "b"]
    for out in outs:
        repackage(program, out)
    first, second = ((out / sums.name).read_text() for out in outs)
    assert first == second
    names = first.split()[1::2]
    assert len(names) == 4
    assert set(names) <= set(sums.read_text().split())


def test_other_programs_are_refused(tmp_path):
    out, other = tmp_path / "out", {"x86_64": "aarch64", "aarch64": "x86_64"}[MACHINE]
    assert "not statically linked" in repackage(shutil.which("true"), out)
    assert f"not {other}" in repackage(unpack_static(MACHINE, tmp_path), out, other)
    assert not out.exists()


@pytest.mark.parametrize("system", ["manylinux2014", "manylinux_2_17", "musllinux_1_1"])
def test_pip_installs_the_wheel_for_glibc_and_for_musl(system, tmp_path):
    options = ["--no-index", "--platform", f"{system}_{MACHINE}", "--target", tmp_path]
    run(sys.executable, "-m", "pip", "install", "--only-binary=:all:", *options, package(WHEEL))
    assert "client and worker" in run(tmp_path / "bin/bessemer", "--version").stdout


class Installed(User):
    def start_worker(self, *command: object) -> Worker:
        self.env["BESSEMER_DIR"] = directory = str(self.home / "cluster")
        self.enterContext(Cluster(binary(), directory, nodes=1, stable=True))
        log, variables = self.home / "log", [f"{name}={text}" for name, text in self.env.items()]
        worker = Worker(spawn("env", "-iC", self.home / "app", *variables, *command, log=log), log)
        self.addCleanup(worker.remove)
        return worker.ready()

    def install_with_npm(self) -> None:
        (self.home / "app/packages").symlink_to(self.home / "packages")
        (self.home / "app/package.json").write_text("{}")
        self.env["npm_config_offline"] = "true"
        self.sh(blocks(INSTALL, HEADING)[1], "app")

    def test_the_wheel_runs_a_python_function(self):
        self.sh("python3 -m venv venv\n" + blocks(INSTALL, HEADING)[0])
        (self.home / "app/tasks.py").write_text(PYTHON_TASKS)
        worker = self.start_worker("bessemer", "worker", "tasks", "--app=shop", "--processes=1")
        self.assertIn("hello, Ada", self.sh("bessemer code invoke greet Ada"))
        self.assertEqual(worker.stop(), 0)

    def test_the_server_wheel_replaces_the_program(self):
        self.sh("python3 -m venv venv\n" + blocks(INSTALL, HEADING)[0])
        self.assertIn("client and worker", self.sh("bessemer --version"))
        self.sh("pip install packages/*.whl")
        self.assertNotIn("client and worker", self.sh("bessemer --version"))

    def test_the_npm_command_is_the_worker_process(self):
        self.install_with_npm()
        (self.home / "app/application.sh").write_text(APPLICATION)
        command = [*WORKER[:-2], "busybox", *WORKER[-2:]]
        worker = self.start_worker("node_modules/.bin/bessemer", *command)
        self.assertIn("hello, Ada", self.sh("npx bessemer code invoke greet Ada", "app"))
        self.assertEqual(worker.stop(), 0)

    def test_sigterm_to_npx_stops_the_worker(self):
        self.stop_npx(os.kill, signal.SIGTERM)

    def test_ctrl_c_stops_a_worker_under_npx(self):
        self.stop_npx(os.killpg, signal.SIGINT)

    def stop_npx(self, send: Callable[[int, int], None], number: int) -> None:
        self.install_with_npm()
        (self.home / "app/main.mjs").write_text(NODE_MAIN)
        self.addCleanup(self.kill_programs)
        worker = self.start_worker("setsid", "npx", "bessemer", *WORKER[:-2], "node", "main.mjs")
        self.assertIn("hello, Ada", self.sh("npx bessemer code invoke greet Ada", "app"))
        self.assertTrue(self.programs())
        send(worker.process.pid, number)
        wait_until("the worker has exited", 60, lambda: not self.programs())
        self.assertIn("serve has returned", worker.output())

    def programs(self) -> list[int]:
        """The processes of the program that this test has installed."""
        ids = [int(path.name) for path in pathlib.Path("/proc").glob("[0-9]*")]
        program = f"{self.home}/app/node_modules/bessemer-worker-linux-{CPU}/bin/bessemer"
        return [pid for pid in ids if process_is(pid, program)]

    def kill_programs(self) -> None:
        for pid in self.programs():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def test_npm_installs_only_the_program_for_the_platform(self):
        self.install_with_npm()
        for system, expected in {"linux": [f"bessemer-worker-linux-{CPU}"], "darwin": []}.items():
            self.sh(f"npm ci --os={system}", "app")
            installed = self.home.glob("app/node_modules/bessemer-worker-*")
            self.assertEqual([path.name for path in installed], expected)
        refusal = self.sh("npx bessemer --version || echo status $?", "app")
        self.assertRegex(refusal, f"linux-{CPU} is not installed.*\nstatus 2")


class WithoutLibc(support.DockerTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        network = support.unique("network")
        cls.remove_later("network", "rm", network)
        run("docker", "network", "create", "--internal", network)
        # The engine's resolver knows the node, and has no other server to ask.
        cls.network = [f"--network={network}", "--dns=127.0.0.1"]
        options = [*cls.network, "--network-alias=node", "--entrypoint=sh"]
        cls.node = cls.start(*options, cls.bessemer_image(), "-ec", NODE)
        wait_until("a leader", 120, lambda: "leader" in cls.admin("cluster status", False), 0.5)
        cls.project = cls.admin("project create shop").splitlines()[-1]
        token = json.loads(cls.admin(f"token create --worker --json --project {cls.project}"))
        cls.variables = [f"--env=BESSEMER_TOKEN={token['token']}"]
        cls.variables += [f"--env=BESSEMER_PROJECT={cls.project}", "--env=BESSEMER_CA_FILE=/ca.pem"]

        directory = cls.enterClassContext(temporary_directory())
        (root := directory / "root").mkdir()
        fill_root(root, MACHINE, cls.node.sh("cat /var/lib/bessemer/cluster/ca.pem", shell="sh"))
        run("tar", "-C", root, "-cf", directory / "root.tar", ".")
        cls.image = cls.import_image(directory / "root.tar")

    @classmethod
    def admin(cls, words: str, check: bool = True) -> str:
        return cls.node.sh(f"{ADMIN}bessemer {words} 2> /dev/null", shell="sh", check=check)

    def test_the_worker_finds_the_node_by_name_and_runs_a_job_over_tls(self):
        options = [*self.network, *self.variables, "--env=BESSEMER_URL=https://node:8080"]
        options += ["--user=65534", "--cap-drop=ALL", "--read-only", "--tmpfs=/tmp"]
        worker = self.start(*options, "--workdir=/app", self.image, "bessemer", *WORKER)
        logs = ["docker", "logs", worker.name]
        self.addCleanup(lambda: print(run(*logs).stdout))
        wait_until("the worker is ready", 120, lambda: " is ready" in run(*logs).stdout, 0.5)
        self.assertEqual(worker.sh("find / -xdev -name '*.so*'", user="", shell="sh"), "")
        self.assertIn("hello, Ada", self.admin(f"code invoke greet Ada --project {self.project}"))
        run("docker", "stop", "--time=60", worker.name)
        self.assertEqual(run("docker", "wait", worker.name).stdout, "0\n")

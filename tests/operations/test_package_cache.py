"""The cache of unpacked packages: overlays, copies, eviction and Python bytecode."""

import io
import json
import os
import pathlib
import shutil
import tarfile

import pytest

from task_support import OwnNode
from testkit import ClusterTest, Node, ProjectTest, binary, execute, wait_until
from testkit import engine as containers
from workers_support import package

MIB = 1 << 20
PYTHON = "/usr/bin/python3"
LIMITS = {"task_disk_bytes_max": 8 * MIB}
# Large enough to be mounted.
FILES = {"data": "x" * 100_000, "lib/a": "a\n", "lib/b": "b\n"}
CHANGES = """
import os
print(sorted(os.listdir()), sorted(os.listdir("lib")), open("lib/a").read().strip())
names = [".", "lib", "lib/a", "link"]
print([oct(os.lstat(name).st_mode & 0o777) for name in names], os.listdir(os.environ["TMPDIR"]))
assert {os.lstat(name).st_uid for name in names} == {os.getuid()}
with open("link", "a") as file:
    file.write("changed")
    os.fsync(file)
os.chmod("lib/a", 0o600)
os.link("data", "other")
os.remove("data")
os.rename("lib/b", os.environ["RESULT_FILE"])
os.rename("lib", os.environ["TMPDIR"] + "/moved")
print(any(" /mnt overlay " in line for line in open("/proc/self/mounts")))
"""
# Prints a value from a module, and the package's modules that had to be compiled.
IMPORTS = """
import os, sys
compiled = []
sys.addaudithook(lambda event, args: event == "compile" and compiled.append(str(args[1])))
if edit := sys.stdin.read():
    with open("lib/value.py", "w") as file:
        file.write(edit)
from lib import value
print(value.VALUE, [os.path.basename(path) for path in compiled if "/task/" in path])
"""
HANDLER = """
import json, os
def handler(event, context):
    print(json.load(open(os.environ["HEADERS_FILE"])).get("x-event"), len(open("data").read()))
"""


class Uploads:
    options = ()

    def write_files(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            path = self.work / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            path.chmod(0o750)

    def upload(self, command: str, *options: str, code: str = "job", path: str = ".") -> None:
        self.bessemer("code", "upload", code, path, *self.options, *options, "--command", command)

    def count(self, name: str) -> float:
        return self.node.metric(f"bessemer_package_{name}")

    def start_task(self, code: str = "job") -> str:
        return json.loads(self.output("task", "submit", code, "--json"))["id"]


class Cases(Uploads):
    """Hold for every kind of runner."""

    is_mounted = True

    def check_changes(self, *options: str, is_mounted: bool) -> None:
        self.write_files({**FILES, "job.py": CHANGES})
        (self.work / "link").unlink(missing_ok=True)
        (self.work / "link").symlink_to("lib/a")
        self.upload(f"{PYTHON} job.py", *options)
        expected = (
            "['data', 'job.py', 'lib', 'link'] ['a', 'b'] a\n"
            f"['0o755', '0o755', '0o750', '0o777'] []\n{is_mounted}\n"
        )
        for task in [self.start_task(), self.start_task()]:
            self.assertEqual(self.log_of(task), expected)
        self.assertEqual(self.output("task", "result", task), "b\n")
        self.assertEqual(self.output_of("job"), expected)

    def test_tasks_change_only_their_own_files(self) -> None:
        hits, misses = self.count("cache_hits"), self.count("cache_misses")
        self.check_changes(is_mounted=self.is_mounted)
        self.assertEqual(self.count("cache_misses"), misses + 1)
        self.assertEqual(self.count("cache_hits"), hits + 2)

    @pytest.mark.slow
    def test_python_is_compiled_once_and_never_stale(self) -> None:
        self.write_files({**FILES, "job.py": IMPORTS, "lib/value.py": "VALUE = 0", "bad.py": "("})
        # Shipped bytecode of another source with the same size, one second older.
        os.utime(self.work / "lib/value.py", (1_700_000_000,) * 2)
        self.execute(PYTHON, "-m", "py_compile", "lib/value.py")
        self.write_files({"lib/value.py": "VALUE = 1"})
        os.utime(self.work / "lib/value.py", (1_700_000_001,) * 2)
        archive = shutil.make_archive(self.directory / "code", "zip", self.work)
        self.upload(f"{PYTHON} job.py", path=archive)
        compilations = self.count("compilations")
        self.assertEqual(self.output_of("job"), "1 ['value.py']\n")
        wait_until("the compilation", 60, lambda: self.count("compilations") > compilations)
        self.assertEqual(self.output_of("job", "VALUE = 2"), "2 ['value.py']\n")
        self.assertEqual(self.output_of("job"), "1 []\n")
        self.assertEqual(self.count("compilations"), compilations + 1)

    def compiled_directories(self, *options: str) -> list[str]:
        names = "steps/1.py lib/a.py vendor/b.py pkg/__init__.py pip/c.py pip/__pycache__/old"
        self.write_files({**FILES, **dict.fromkeys(names.split(), "")})
        self.write_files({"job.py": "import os, b  # steps\nfrom lib import a"})
        self.upload(f"{PYTHON} -c pass; find . -name '*.pyc'", *options)
        compilations = self.count("compilations")
        self.output_of("job")
        wait_until("the compilation", 60, lambda: self.count("compilations") > compilations)
        return sorted(path.split("/")[1] for path in self.output_of("job").split())

    @pytest.mark.slow
    def test_a_directory_of_scripts_gets_no_pycache(self) -> None:
        self.assertEqual(self.compiled_directories(), ["lib", "pip", "pkg", "vendor"])

    @pytest.mark.slow
    def test_the_package_counts_once_towards_the_disk_limit(self) -> None:
        self.write_files({"data": "x" * (5 * MIB)})
        write = f"head -c {5 * MIB} /dev/zero"
        # The guard measures once a second.
        for command, is_over in [
            (f"{write} >more; sleep 50", True),
            (f"exec 3>more; rm more; {write} >&3; sleep 50", True),
            ("echo >>data; sleep 1.5", False),
            (f"rm data; {write} >more; sleep 1.5", False),
        ]:
            with self.subTest(command):
                self.upload(command)
                task = self.ended(self.start_task())
                self.assertEqual(task["state"] != "complete", is_over, task)
                self.assertEqual("disk limit" in task.get("message", ""), is_over, task)


@pytest.mark.root
class Overlays(Cases, ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return owner.start_cluster(1, task_user="54321:54322", **LIMITS)

    def test_a_directory_with_a_long_path_can_be_moved(self) -> None:
        script = "import os, sys; os.rename(sys.argv[1], os.environ['TMPDIR'] + '/moved')"
        for length, mounts in [(230, "1\n"), (251, "0\n")]:
            self.write_files({**FILES, "job.py": script, "d" * length + "/a": ""})
            where = "grep ' /mnt overlay ' /proc/mounts | wc -l"
            self.upload(f"{PYTHON} job.py {'d' * length} && {where}")
            self.assertEqual(self.output_of("job"), mounts)

    def test_an_instance_sees_the_input_files_of_each_task(self) -> None:
        self.write_files({**FILES, "job.py": HANDLER})
        self.bessemer("code", "upload", "job", ".", "--handler", "job.handler")
        for event in ["the first", "next", "the longest of all"]:
            headers = [("Authorization", f"OAuth {self.token}"), ("X-Event", event)]
            _, task = self.send(f"{self.v2}/tasks/webhook?code_name=job", b"{}", headers)
            self.assertEqual(self.log_of(task["id"]), f"{event} 100000\n")


@pytest.mark.nightly("long-workers")
class Copies(Cases, ProjectTest):
    is_mounted = False

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        (node,) = owner.create_nodes(1, **LIMITS)
        if os.geteuid() == 0:
            node.program = ["setpriv", "--bounding-set", "-sys_admin", binary()]
        return owner.launcher.start().nodes

    def test_each_code_chooses_the_top_folder_of_a_shared_zip(self) -> None:
        (self.work / "code.zip").write_bytes(package({"app/run.sh": "ls"}))
        self.upload("sh run.sh", code="inside", path="code.zip")
        self.upload("sh app/run.sh", code="outside", path="code.zip")
        logs = [self.output_of(code) for code in ["inside", "outside", "inside"]]
        self.assertEqual(logs, ["run.sh\n", "app\n", "run.sh\n"])


@pytest.mark.nightly("long-docker")
@pytest.mark.docker
class Containers(Cases, ProjectTest):
    options = ("--image", "python:test")

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        cls.engine = owner.enterContext(containers.engine_or_skip())
        cls.make_image("python:test")
        (node,) = owner.create_nodes(1, container_engine=str(cls.engine.socket), **LIMITS)
        # As under systemd, the engine does not see the node's mounts.
        node.program = ["unshare", "--mount", "--propagation", "slave", binary()]
        owner.addCleanup(node.stop)
        return owner.launcher.start().nodes

    @classmethod
    def make_image(cls, name: str, *changes: str) -> None:
        """BusyBox, and enough of this machine's Python."""
        packed = io.BytesIO(containers.image(python3=PYTHON))
        found = execute(PYTHON, "-c", "import os; print(os.__file__)").stdout.strip()
        library = pathlib.Path(found).parent
        with tarfile.open(fileobj=packed, mode="a", dereference=True) as archive:
            packages = [library / name for name in ("collections", "encodings", "importlib")]
            for path in [PYTHON, *library.glob("*.py"), *packages]:
                archive.add(path)
            archive.add(library / "lib-dynload", recursive=False)
        options = [word for change in ("ENV PATH=/bin", *changes) for word in ("--change", change)]
        cls.engine.docker("import", *options, "-", name, input=packed.getvalue())

    def test_a_reused_container_gets_a_new_overlay(self) -> None:
        self.check_changes("--reuse", is_mounted=True)
        coherent = "test ! -e /mnt/tmp/a; touch /tmp/a; test -e /mnt/tmp/a"
        where = "grep -c ' /mnt overlay ' /proc/mounts; hostname"
        self.upload(f"set -e; rm data; {coherent}; {where}", "--reuse")
        logs = [self.output_of("job") for _ in range(8)]
        self.assertEqual({log.split()[0] for log in logs}, {"1"})
        self.assertLess(len(set(logs)), len(logs))

    def test_an_image_can_forbid_new_pycache_directories(self) -> None:
        self.options = ()
        self.make_image("python:clean", "ENV PYTHONDONTWRITEBYTECODE=1")
        self.assertEqual(self.compiled_directories("--image", "python:clean"), ["pip"])

    def test_other_images_get_their_own_user_and_keep_their_volumes(self) -> None:
        self.check_changes(is_mounted=True)
        self.options = ()
        self.make_image("python:user", "USER 1200")
        self.check_changes("--image", "python:user", is_mounted=True)
        self.make_image("python:volume", "VOLUME /mnt/volume")
        self.check_changes("--image", "python:volume", is_mounted=False)


@pytest.mark.root
class Lifetime(Uploads, OwnNode, ProjectTest):
    def cached(self) -> list[str]:
        return sorted(path.name for path in self.data.glob("runner/0/unpacked/*/task/*.bin"))

    def upload_named(self, name: str, command: str = "ls", *options: str, mib: int = 1) -> None:
        (self.work / "code.zip").write_bytes(package({f"{name}.bin": "x" * (mib * MIB)}))
        self.upload(command, *options, code=name, path="code.zip")

    def run_named(self, name: str, mib: int = 1) -> None:
        self.upload_named(name, mib=mib)
        self.assertEqual(self.output_of(name), f"{name}.bin\n")

    @pytest.mark.slow
    def test_a_mounted_package_survives_eviction_and_a_killed_runner(self) -> None:
        self.configure(package_cache_bytes_max=5 * MIB // 2, runner_slots=2)
        self.start()
        wait = f"until [ -e {self.public}/go ]; do sleep 0.05; done"
        self.upload_named("busy", f"echo attempt $TASK_ATTEMPT; {wait}; wc -c busy.bin")
        task = self.start_task("busy")
        self.wait_for_log(task, "attempt 1\n")
        self.run_named("old")
        wait_until("its removal", 30, lambda: len(list(self.data.glob("*/*/attempts/*"))) == 1)
        self.run_named("new")
        self.run_named("oversized", mib=3)
        wait_until("the eviction", 60, lambda: self.cached() == ["busy.bin", "new.bin"])
        self.assertEqual(self.count("cache_evictions"), 1)
        self.assertEqual(self.count("cache_bytes") // MIB, 2)

        self.node.kill()
        self.assertNotIn(str(self.data), pathlib.Path("/proc/self/mountinfo").read_text())
        self.node.start()
        self.wait_ready()
        wait_until("the cleanup", 60, lambda: self.cached() == ["busy.bin"])
        self.write("go", "")
        self.assertEqual(self.finish(task), f"attempt 1\n{MIB} busy.bin\n")
        self.run_named("last")
        wait_until("the cleanup", 60, lambda: self.cached() == ["last.bin"])

    @pytest.mark.nightly("long-workers")
    def test_a_dedicated_runner_mounts_in_a_stack_root_without_the_zip(self) -> None:
        if lacking := containers.missing():
            self.skipTest(lacking)
        self.configure(runner_slots=0)
        root = self.public / "root"
        with tarfile.open(fileobj=io.BytesIO(containers.image())) as archive:
            archive.extraction_filter = lambda member, _: member
            archive.extractall(root)
        for name in "dev", "mnt", "proc":
            (root / name).mkdir()
        self.start()
        self.start_runner(stacks=[f"small={root}/ sh"], task_user="54321")
        command = "rm job.bin && grep -c ' /mnt overlay ' /proc/mounts && ls -d /app"
        self.upload_named("job", command, "--stack", "small")
        self.assertEqual(self.output_of("job"), "1\n/app\n")
        (download,) = self.data.glob("packages/*")
        download.unlink()
        self.assertEqual(self.output_of("job"), "1\n/app\n")
        self.assertFalse(download.exists())
        # An operator frees the disk.
        shutil.rmtree(self.data / "0/unpacked")
        self.assertEqual(self.output_of("job"), "1\n/app\n")

"""Volumes, devices, cores and measured usage, in real containers."""

import io
import json
import os
import stat
import sys
import tarfile

import pytest

from task_support import OwnNode
from test_container_handlers import HANDLER, IMAGE, python_image
from testkit import ProjectTest, execute, wait_until
from testkit import engine as containers
from testkit.cases import temporary_directory

# Runs its payload as a shell script.
SHELL = ("--image", IMAGE, "--command", 'sh "$PAYLOAD_FILE"')
CDI_NAME = "bessemer.test/zero=one"
# Both cgroup versions give the quota first.
QUOTA = "cat /sys/fs/cgroup/cpu.max /sys/fs/cgroup/cpu/cpu.cfs_quota_us 2>/dev/null; true"


def image_with_a_volume() -> bytes:
    packed = io.BytesIO(python_image())
    with tarfile.open(fileobj=packed, mode="a") as archive:
        for name in "srv/", "srv/models/", "srv/models/weights":
            entry = tarfile.TarInfo(name)
            if name.endswith("/"):
                entry.type, entry.mode = tarfile.DIRTYPE, 0o755
            else:
                entry.size = 5
            archive.addfile(entry, io.BytesIO(b"baked"))
    return packed.getvalue()


@pytest.mark.nightly("long-docker")
@pytest.mark.docker
class ContainerResources(OwnNode, ProjectTest):
    @classmethod
    def setUpClass(cls) -> None:
        version = execute(*containers.of_another_system(), "dockerd", "--version").stdout
        cls.has_cdi = int(version.split()[2].split(".")[0]) >= 25
        edits = {"deviceNodes": [{"path": "/dev/by-cdi", "hostPath": "/dev/zero"}]}
        edits["env"] = ["FROM_CDI=yes"]
        spec = {"cdiVersion": "0.6.0", "kind": "bessemer.test/zero"}
        spec["devices"] = [{"name": "one", "containerEdits": edits}]
        specs = cls.enterClassContext(temporary_directory())
        (specs / "zero.json").write_text(json.dumps(spec))
        settings = {"features": {"cdi": True}, "cdi-spec-dirs": [str(specs)]} if cls.has_cdi else {}
        cls.engine = cls.enterClassContext(containers.engine_or_skip(settings=settings))
        changes = ["--change", f"ENV PATH=/bin PYTHONHOME={sys.base_prefix}"]
        changes += ["--change", "VOLUME /srv"]
        cls.engine.docker("import", *changes, "-", IMAGE, input=image_with_a_volume())

    def setUp(self) -> None:
        # The harmless devices are further nodes of /dev/zero, which /tmp may forbid.
        devices = self.enterContext(temporary_directory("/dev"))
        self.device, self.second = str(devices / "first"), str(devices / "second")
        for path in self.device, self.second:
            os.mknod(path, stat.S_IFCHR | 0o660, os.makedev(1, 5))
        self.volume, self.nfs = (self.enterContext(temporary_directory()) for _ in range(2))
        os.chown(self.volume, 65533, 0)
        (self.volume / ".bessemer-volume").touch()
        self.configure(
            container_engine=str(self.engine.socket),
            task_volumes=[
                f"media={self.volume}:p",
                f"media={self.volume}:reader:ro",
                f"nfs={self.nfs}:p",
            ],
            task_devices=[f"gpu={self.device}", f"gpu={self.second}", f"cdi={CDI_NAME}"],
            task_cpus_total=2,
        )
        self.start()

    def upload(self, code: str, *options: str) -> str:
        """Returns the warnings."""
        return self.bessemer("code", "upload", code, *SHELL, *options).stderr

    def submit(self, code: str, script: str = "true") -> str:
        return self.output("task", "submit", code, script).strip()

    def explain(self, task: str) -> str:
        return self.output("task", "explain", task)

    @pytest.mark.slow
    def test_a_volume_is_shared_only_as_it_was_granted(self) -> None:
        self.upload("write", "--volume", "media:/data")
        self.upload("read", "--volume", "media:/in:ro")
        self.upload("plain")
        secret = self.write("secret", "of the host")
        self.output_of("write", f"echo frames >/data/clip; ln -s {secret} /data/link")
        self.assertEqual((self.volume / "clip").read_text(), "frames\n")
        probe = "cat /in/clip /in/link 2>/dev/null; touch /in/new 2>/dev/null || echo read-only"
        self.assertEqual(self.output_of("read", probe), "frames\nread-only\n")
        self.assertEqual(self.output_of("plain", "[ -e /data -o -e /in ] || echo none"), "none\n")

        self.use_project("reader")
        self.upload("read", "--volume", "media:/in")
        self.assertEqual(self.output_of("read", probe), "frames\nread-only\n")

        self.use_project("other")
        missing = "has the volume media for this project"
        self.assertIn(missing, self.upload("read", "--volume", "media:/in"))
        task = self.submit("read", probe)
        self.upload("plain")
        self.output_of("plain", "true")
        self.assertIn(missing, self.explain(task))
        self.assertFalse(self.ok(self.call("GET", f"{self.v1}/tasks/{task}")).get("attempts"))
        refused = self.run_cli("code", "upload", "read", *SHELL, "--volume", f"{self.volume}:/in")
        self.assertIn("not by a path of the machine", refused.stderr)

    def test_nothing_is_written_below_an_unmounted_volume(self) -> None:
        def mount() -> None:
            execute("mount", "-t", "tmpfs", "-o", "size=1m", "nfs", self.nfs)

        self.addCleanup(execute, "umount", "--lazy", self.nfs, status=None)
        self.nfs.chmod(0o777)
        self.assertIn("has the volume nfs", self.upload("write", "--volume", "nfs:/data"))
        for name in "first", "second":
            task = self.submit("write", f"touch /data/{name}")
            wait_until("it is absent", 60, lambda it=task: "has the volume" in self.explain(it))
            self.assertEqual(os.listdir(self.nfs), [])
            mount()
            if containers.of_another_system():
                # That engine has its own mount namespace, so it could only bind the bare directory.
                wait_until("the runner says so", 60, lambda: "does not see" in self.node.log())
                execute("umount", "--lazy", self.nfs)
                self.assertEqual(os.listdir(self.nfs), [])
                return
            self.log_of(task)
            self.assertEqual(os.listdir(self.nfs), [name])
            execute("umount", "--lazy", self.nfs)

    @pytest.mark.slow
    def test_each_task_has_its_own_device_through_a_restart(self) -> None:
        self.upload("model", "--device", "gpu=1", "--volume", "media:/data")
        self.upload("plain")
        found = f'for it in {self.device} {self.second}; do head -c1 $it 2>/dev/null | wc -c; done'
        self.assertEqual(self.output_of("plain", found).split(), ["0", "0"])

        def start(name: str) -> str:
            write = f'{{ echo "$TASK_DEVICES"; {found}; }} >/data/{name}.new'
            wait = f"until [ -e /data/{name}.end ]; do sleep .1; done"
            return self.submit("model", f"{write}; mv /data/{name}.new /data/{name}; {wait}")

        def devices_of(name: str) -> list[str]:
            def read() -> list[str] | None:
                file = self.volume / name
                return file.read_text().split() if file.exists() else None

            return wait_until(f"task {name} runs", 60, read)

        one, other = [self.device, "1", "0"], [self.second, "0", "1"]
        first = start("a")
        self.assertEqual(devices_of("a"), one)
        self.node.kill()
        self.node.start()
        self.wait_ready()
        second, third = start("b"), start("c")
        self.assertEqual(devices_of("b"), other)
        self.assertIn("waits for 1 gpu device", self.explain(third))
        self.assertRegex(self.cli("runner", "list").stdout, r"node-1 +media +(cdi=0/1,)?gpu=2/2\n")
        (self.volume / "a.end").touch()
        self.assertEqual(devices_of("c"), one)
        for name in "b.end", "c.end":
            (self.volume / name).touch()
        for task in first, second, third:
            attempts = self.ended(task)["attempts"]
            self.assertEqual(sum("started_at_ms" in one for one in attempts), 1, attempts)
        self.assertIn("fits no runner", self.upload("large", "--device", "gpu=3"))

    def test_a_cdi_device_is_offered_only_by_an_engine_that_supports_it(self) -> None:
        """The nightly step `newer-engine` has such an engine, even if this machine does not."""
        warnings = self.upload("model", "--device", "cdi=1")
        if self.has_cdi:
            script = 'echo "$TASK_DEVICES" $FROM_CDI; head -c1 /dev/by-cdi | wc -c'
            self.assertEqual(self.output_of("model", script).split(), [CDI_NAME, "yes", "1"])
        else:
            self.assertIn("1 cdi device fits no runner", warnings)
            self.assertIn("has no CDI support", self.node.log())

    def test_a_runner_without_its_directory_leaves_a_used_device_alone(self) -> None:
        self.node.config["runner_slots"] = 0
        self.node.stop()
        self.node.start()
        self.wait_ready()
        keys = "container_engine", "task_volumes", "task_devices"
        config = {key: self.node.config[key] for key in keys}
        runner = self.start_runner(**config)
        self.upload("model", "--device", "gpu=1", "--volume", "media:/data")
        used = self.volume / "used"
        script = 'echo "$TASK_DEVICES" >>/data/used; until [ -e /data/end ]; do sleep .1; done'
        task = self.submit("model", script)
        wait_until("the task runs", 60, lambda: used.exists() and used.read_text())
        runner.kill()
        runner.wait()
        self.start_runner(**config, data_dir=str(self.public / "empty"))
        wait_until("the task runs again", 120, lambda: len(used.read_text().split()) == 2)
        self.assertEqual(used.read_text().split(), [self.device, self.second])
        (self.volume / "end").touch()
        self.log_of(task)

    def test_an_instance_follows_a_volume_that_was_mounted_again(self) -> None:
        self.addCleanup(execute, "umount", "--lazy", self.nfs, status=None)
        handler = [self.write("app.py", HANDLER), "--image", IMAGE, "--handler", "app.handler"]
        for code, concurrency in ("alone", "1"), ("shared", "2"):
            options = ["--volume", "nfs:/data", "--instance-concurrency", concurrency]
            self.bessemer("code", "upload", code, *handler, *options)
        for name in "first", "second":
            execute("mount", "-t", "tmpfs", "-o", "size=1m", "nfs", self.nfs)
            for code in "alone", "shared":
                self.output_of(code, json.dumps(f"touch /data/{code}-{name}"))
            self.assertEqual(sorted(os.listdir(self.nfs)), [f"alone-{name}", f"shared-{name}"])
            execute("umount", "--lazy", self.nfs)

    def test_config_check_names_what_is_absent(self) -> None:
        self.node.config["task_devices"] = ["gpu=/dev/bessemer-none"]
        self.node.stop()
        warnings = self.bessemer("config", "check", "--config", self.node.write_config()).stderr
        self.assertIn("the volume nfs is absent, because no file system is mounted", warnings)
        self.assertIn("the device /dev/bessemer-none is absent", warnings)
        self.assertNotIn("media", warnings)

    def test_an_idle_instance_gives_its_devices_up(self) -> None:
        options = ["--image", IMAGE, "--handler", "app.handler", "--device", "gpu=2"]
        self.bessemer("code", "upload", "warm", self.write("app.py", HANDLER), *options)
        self.upload("cold", "--device", "gpu=1")

        def instance() -> str:
            return json.loads(self.output("code", "invoke", "warm", '"true"'))["instance"]

        first = instance()
        self.assertEqual(instance(), first)
        self.assertEqual(self.output_of("cold", 'echo "$TASK_DEVICES"'), f"{self.device}\n")
        self.assertNotEqual(instance(), first)

    def test_limits_are_enforced_and_usage_is_recorded(self) -> None:
        sizes = ["--memory-mib", "256", "--shm-mib", "100", "--disk-mib", "5"]
        self.upload("job", "--cpus", "0.5", *sizes)
        self.assertEqual(self.output_of("job", QUOTA).split()[0], "50000")
        self.assertEqual(self.output_of("job", "df -m /dev/shm").split()[-5], "100")
        filled = self.ended(self.submit("job", "head -c 9000000 /dev/zero >/tmp/a; sleep 100"))
        self.assertIn("disk limit of 5 MiB", filled["message"])

        burn = "import time\nwhile time.process_time() < 0.3: pass"
        task = self.submit("job", f"python3 -c 'data = b\"x\" * (80 << 20)\n{burn}'; exit 3")
        (attempt,) = self.ended(task)["attempts"]
        self.assertEqual(attempt["exit_code"], 3)
        self.assertGreaterEqual(attempt["cpu_ms"], 300)
        self.assertIn(attempt["peak_memory_bytes"] >> 20, range(80, 128))
        stats = self.output("code", "stats", "job")
        self.assertRegex(stats, r"memory_mib +256 +\d+ +(8|9|1[0-2])\d\n")
        self.assertRegex(stats, r"cpus +0.5 ")
        self.assertIn("raise task_cpus_total", self.upload("wide", "--cpus", "3"))

    def test_each_task_gets_the_files_of_an_image_volume(self) -> None:
        script = "cat /srv/models/weights; echo changed >/srv/models/weights; touch /srv/models/new"
        self.upload("job", "--reuse")
        for _ in range(3):
            self.assertEqual(self.output_of("job", f"set -e; {script}"), "baked")

    def test_run_has_the_volumes_and_devices_of_a_node_file(self) -> None:
        config = ["--node-config", self.node.write_config(), "--payload"]
        script = f'echo "$TASK_DEVICES" >/data/run; {QUOTA}'
        options = ["--volume", "media:/data", "--device", "gpu=1", "--cpus", "1.5"]
        self.assertEqual(self.output("run", *SHELL, *options, *config, script).split()[0], "150000")
        self.assertEqual((self.volume / "run").read_text(), f"{self.device}\n")


class Processes(ProjectTest):
    def test_a_task_waits_for_what_a_process_cannot_have(self) -> None:
        for option, value, reason in [
            ("--volume", "media:/data", "task_volumes on a container runner"),
            ("--device", "gpu=1", "task_devices on a container runner"),
        ]:
            code = option.strip("-")
            upload = self.bessemer("code", "upload", code, option, value, "--", "true")
            self.assertIn(reason, upload.stderr)
            task = self.output("task", "submit", code).strip()
            self.assertIn(reason, self.output("task", "explain", task))
            self.assertIn(reason, self.run_cli("attention").stdout)

    def test_the_start_of_an_instance_is_not_its_first_task_s_cpu_time(self) -> None:
        source = "import time\nwhile time.process_time() < 0.5: pass\ndef run(*_): pass\n"
        (self.work / "app.py").write_text(source)
        self.bessemer("code", "upload", "warm", "app.py", "--handler", "app.run")
        (attempt,) = self.ended(self.output("task", "submit", "warm").strip())["attempts"]
        # It is absent where the node cannot create cgroups.
        self.assertLess(attempt.get("cpu_ms", 0), 400)

    def test_an_attempt_has_its_exit_code(self) -> None:
        self.put_code("job", "exit 7", disk_mib=10)
        task = self.ended(self.output("task", "submit", "job").strip())
        self.assertEqual(task["attempts"][0]["exit_code"], 7)

"""Workers in containers: `bessemer dev --containers` on a private Docker daemon.

The daemon has its own network namespace, and `FakeEngine` answers all pulls.
"""

import io
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tarfile
import tempfile
import unittest

import pytest

from fake_engine import UNREACHABLE, FakeEngine
from results_support import RunnerCases
from task_end_support import EndCases
from testkit import (
    ROOT,
    ClusterTest,
    Node,
    ProjectTest,
    binary,
    free_ports,
    own_environment,
)
from testkit import engine as containers
from workers_support import CommonCases

PASSWD = "root:x:0:0::/root:/bin/sh\napp:x:1200:1300::/home/app:/bin/sh\n"
EXPIRED = "denied: Your authorization token has expired"
SHOW = "echo $BUILD"
HELPER = """#!/bin/sh
test "$1" = get && echo "{\\"Username\\": \\"for $(cat)\\", \\"Secret\\": \\"fresh\\"}"
"""


def add_file(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = len(content), 0o755 if name.startswith("bin/") else 0o644
    archive.addfile(entry, io.BytesIO(content))


@pytest.mark.nightly("long-docker")
@pytest.mark.docker
class ContainerWorkers(CommonCases, EndCases, RunnerCases, ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        engine = containers.engine_or_skip(settings={"init": True, "mtu": 1400})
        cls.engine = cls.enterClassContext(engine)
        cls.proxy = FakeEngine(cls.directory / "engine", cls.engine.socket)
        cls.addClassCleanup(cls.proxy.close)
        cls.images = cls.directory / "images"
        stacks = [sys.executable, ROOT / ".ci/stacks.py", "sh", "--dir", cls.images]
        subprocess.run(stacks, check=True, stdout=subprocess.DEVNULL)
        cls.make_image("bessemer/python", files={"bin/python3": '#!/bin/sh\necho "python $1"\n'})
        helper = cls.directory / "docker-credential-test"
        helper.write_text(HELPER)
        helper.chmod(0o755)
        environment = {
            "DOCKER_HOST": f"unix://{cls.proxy.path}",
            "PATH": f"{cls.directory}:{os.environ['PATH']}",
            "BESSEMER_CONTAINER_IMAGES_DIR": str(cls.images),
            "BESSEMER_CONTAINER_CREDENTIAL_HELPERS": "ecr.test/team=test,ecr.test/lost=missing",
            "BESSEMER_TASK_DISK_BYTES_MAX": str(20 << 20),
        }
        return cls.launch_dev(environment, "--containers")

    def setUp(self) -> None:
        super().setUp()
        self.proxy.containerd_store = False
        self.proxy.registry = lambda image, login: UNREACHABLE
        self.proxy.pulls.clear()

    @pytest.mark.slow
    def test_results(self) -> None:
        self.check_results()

    @classmethod
    def make_image(cls, name: str, *changes: str, files: dict[str, str] | None = None) -> None:
        """BusyBox with a user `app`, whose home directory is closed to others."""
        packed = io.BytesIO(containers.image())
        with tarfile.open(fileobj=packed, mode="a") as archive:
            accounts = {"etc/passwd": PASSWD, "etc/group": "app:x:1300:\nvideo:x:44:app\n"}
            for path, text in {**accounts, **(files or {})}.items():
                add_file(archive, path, text.encode())
            home = tarfile.TarInfo("home/app")
            home.type, home.mode, home.uid = tarfile.DIRTYPE, 0o700, 1200
            archive.addfile(home)
            shared = tarfile.TarInfo("var/tmp")
            shared.type, shared.mode = tarfile.DIRTYPE, 0o1777
            archive.addfile(shared)
        options = [word for change in ("ENV PATH=/bin", *changes) for word in ("--change", change)]
        cls.engine.docker("import", *options, "-", name, input=packed.getvalue())

    @pytest.mark.slow
    def test_a_non_root_user_is_honored_without_privileges(self) -> None:
        self.make_image("user:1", "USER app")
        command = (
            "id; echo $HOME; ls $HOME; touch $TASK_DIR/a /tmp/b; touch /var/tmp/c 2>/dev/null"
            "; echo $?; grep -c 'Cap.*0000000000000000' /proc/self/status"
        )
        log = "uid=1200(app) gid=1300(app) groups=44(video),1300(app)\n/home/app\n1\n5\n"
        result = self.run_worker(image="user:1", command=command)
        self.assert_prints(result, log.replace("44(video),1300(app)", groups_in(result.log)))
        self.assertIn("44(video)", groups_in(result.log))

    def check_home(self, image: str, *options: str) -> None:
        """Each task finds the image's files, at their path, and none of an earlier task."""
        command = "set -e; cd; pwd; mkdir .cache; touch .cache/a; find ~/lib -type f; cat lib/*"
        upload = ["code", "upload", self.code, "--image", image, *options, "--command"]
        self.bessemer(*upload, command)
        for _ in range(3):
            self.assert_prints(self.result(self.submit()), "/home/app\n/home/app/lib/a\ntext\n")
        self.bessemer(*upload, "head -c 30000000 /dev/zero > ~/big; sleep 30")
        self.assert_fails(self.result(self.submit()), "task_disk_bytes_max")

    def test_a_small_home_is_writable_also_in_a_reused_container(self) -> None:
        self.make_image("home:small", "USER app", files={"home/app/lib/a": "text\n"})
        self.check_home("home:small", "--reuse")

    def test_a_large_home_is_writable_unless_the_container_is_reused(self) -> None:
        files = {"home/app/lib/a": "text\n", "home/app/model": "x" * (2 << 20)}
        self.make_image("home:large", "USER app", files=files)
        self.check_home("home:large")
        upload = ["code", "upload", self.code, "--image", "home:large", "--reuse", "--command"]
        self.bessemer(*upload, "cat ~/lib/a; touch ~/b 2>/dev/null; echo $?")
        self.assert_prints(self.result(self.submit()), "text\n1\n")

    def test_a_home_that_contains_a_volume_is_writable(self) -> None:
        files = {"home/app/lib/a": "text\n"}
        self.make_image("home:volume", "USER app", "VOLUME /home/app/data", files=files)
        self.check_home("home:volume")

    def test_a_user_without_a_home_gets_the_temporary_directory(self) -> None:
        for number, home in enumerate(["/", "/nonexistent"]):
            image, files = f"homeless:{number}", {"etc/passwd": f"app:x:9:9::{home}:/bin/sh\n"}
            self.make_image(image, "USER app", files=files)
            result = self.run_worker(image=image, command="touch ~/a && echo $HOME")
            self.assert_prints(result, "/mnt/tmp\n")

    @pytest.mark.slow
    def test_root_runs_unprivileged_with_a_name_and_a_home(self) -> None:
        self.make_image("root:1", "USER root", "ENV HOME=/home/app")
        result = self.run_worker(image="root:1", command="echo $(id -u) $(whoami) $HOME")
        self.assert_prints(result, "65533 worker /mnt/tmp\n")

    def test_the_environment_of_the_image_is_kept(self) -> None:
        self.make_image("env:1", "USER 77", "ENV HOME=/app PYTHONUNBUFFERED=no")
        result = self.run_worker(image="env:1", command="echo $(id -u) $HOME $PYTHONUNBUFFERED")
        self.assert_prints(result, "77 /app no\n")

    def test_a_writable_root_is_private_and_bounded(self) -> None:
        self.make_image("writable:1", "USER app")
        upload = ["code", "upload", self.code, "--image", "writable:1", "--writable-root"]
        self.output(*upload, "--reuse", "--command", "ls $HOME; touch $HOME/left && echo ok")
        for _ in range(3):
            self.assert_prints(self.result(self.submit()), "ok\n")
        for store, command in [
            (False, "exec 3>$HOME/big; rm $HOME/big; head -c 30000000 /dev/zero >&3; sleep 30"),
            (True, "head -c 30000000 /dev/zero >$HOME/big; sleep 30"),
        ]:
            self.proxy.containerd_store = store
            self.make_image("writable:1", "USER app", f"ENV STORE={store}")
            self.output(*upload, "--command", command)
            self.assert_fails(self.result(self.submit()), "task_disk_bytes_max")

    def test_a_plain_command_needs_no_shell(self) -> None:
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as archive:
            add_file(archive, "bin/echo", pathlib.Path(shutil.which("busybox")).read_bytes())
        self.engine.docker("import", "-", "bare:1", input=packed.getvalue())
        self.assert_prints(self.run_worker(image="bare:1", command="echo 'a  b' c"), "a  b c\n")
        self.assert_fails(self.run_worker(image="bare:1", command="echo $HOME"), "sh was not found")

    def test_the_language_selects_the_image(self) -> None:
        self.assert_prints(self.script("#!/usr/bin/env python3\n"), "python ./job\n")
        self.assert_prints(self.result(self.submit()), "python ./job\n")
        self.assert_prints(self.script("", "job.py"), "python ./job.py\n")
        for settings in [
            {"command": "python3 a"},
            {"command": "cd . && python3 a", "runtime": "python"},
            {"file_name": "job", "runtime": "sh", "stack": "python-2.7"},
        ]:
            with self.subTest(settings):
                self.assert_prints(self.run_worker({"job": "python3 a"}, **settings), "python a\n")

    @pytest.mark.slow
    def test_a_missing_default_image_is_pulled(self) -> None:
        self.upload({"job.rb": ""}, file_name="job.rb")
        self.wait_for_message(self.submit(), f"Cannot pull image ruby:slim: {UNREACHABLE}")

    def test_daemon_settings_for_init_and_mtu_work(self) -> None:
        result = self.script("cat /sys/class/net/eth0/mtu; echo $PPID")
        self.assert_prints(result, "1400\n1\n")

    @pytest.mark.slow
    def test_a_reused_container_keeps_nothing_of_a_webhook(self) -> None:
        command = "cut -d' ' -f22 /proc/1/stat; echo ${HEADERS_FILE-unset} $(ls /mnt)"
        self.output("code", "upload", self.code, "--reuse", "--command", command)
        path = f"{self.v2}/tasks/webhook?code_name={self.code}"
        used = set()
        for _ in range(20):
            task = json.loads(self.fetch("POST", path, b"{}", X_Event="a"))["id"]
            container, found = self.result(task).log.splitlines()
            self.assertEqual(found, "/mnt/headers bessemer-attributes headers payload task tmp")
            used.add(container)
            container, found = self.result(self.submit()).log.splitlines()
            self.assertEqual(found, "unset bessemer-attributes payload task tmp")
            if container in used:
                return
        self.fail("no container was reused")

    def test_local_images_are_not_pulled_in_either_store(self) -> None:
        for store in (False, True):
            self.proxy.containerd_store = store
            built, saved = f"built:{store}", f"saved:{store}"
            self.make_image(saved, "ENV BUILD=saved")
            self.engine.docker("save", "--output", self.images / f"saved_{store}.tar", saved)
            self.engine.docker("rmi", saved)
            for build in ("first", "second"):
                self.make_image(built, f"ENV BUILD={build}")
                self.assert_prints(self.run_worker(image=built, command=SHOW), f"{build}\n")
                self.assert_prints(self.run_worker(image=saved, command=SHOW), "saved\n")
        self.assertEqual(self.proxy.pulls, [])

    def test_a_recreated_code_gets_the_new_local_build(self) -> None:
        for build in ("first", "second"):
            self.make_image("rebuilt:1", f"ENV BUILD={build}")
            self.assert_prints(self.script(SHOW, image="rebuilt:1"), f"{build}\n")
            self.output("code", "delete", self.code)

    def test_only_an_unreachable_registry_falls_back_to_the_old_image(self) -> None:
        self.proxy.containerd_store = True
        image = "registry.test/app:1"
        self.output("registry", "login", "registry.test", "--username", "team", stdin="secret")
        for build in ("first", "second"):
            self.proxy.registry = lambda name, _, b=build: self.make_image(name, f"ENV BUILD={b}")
            self.assert_prints(self.run_worker(image=image, command=SHOW), f"{build}\n")
        self.proxy.registry = lambda *_: EXPIRED
        self.assert_fails(self.run_worker(image=image, command=SHOW), EXPIRED, "registry login")
        self.proxy.registry = lambda *_: UNREACHABLE
        self.assert_prints(self.run_worker(image=image, command=SHOW), "second\n")

    def test_a_rate_limit_or_server_error_falls_back_with_a_warning(self) -> None:
        self.proxy.containerd_store = True
        image = "busy.test/app:1"
        self.proxy.registry = lambda name, _: self.make_image(name, "ENV BUILD=local")
        self.assert_prints(self.run_worker(image=image, command=SHOW), "local\n")
        for error in [
            "toomanyrequests: You have reached your pull rate limit",
            "error parsing HTTP 429 response body: unexpected end of JSON input",
            "received unexpected HTTP status: 500 Internal Server Error",
            "received unexpected HTTP status: 522 ",
        ]:
            self.proxy.registry = lambda *_, error=error: error
            self.assert_prints(self.run_worker(image=image, command=SHOW), "local\n")
            self.assertRegex(self.node.log(), f"WARN.*using the local copy.*{error}")

    def test_a_credential_helper_serves_only_its_prefix(self) -> None:
        def registry(name: str, login: dict) -> str | None:
            if (login.get("username"), login.get("password")) != ("for ecr.test", "fresh"):
                return "no basic auth credentials"
            return self.make_image(name, "ENV BUILD=private")

        self.proxy.containerd_store, self.proxy.registry = True, registry
        self.assert_prints(self.run_worker(image="ecr.test/team/a:1", command=SHOW), "private\n")
        self.assert_fails(self.run_worker(image="ecr.test/other/a:1", command=SHOW), "no basic")
        self.upload(image="ecr.test/lost/a:1", command=SHOW)
        self.wait_for_message(self.submit(), "docker-credential-missing failed")

    def test_the_dockerfile_example(self) -> None:
        self.engine.docker("load", "--input", self.images / "bessemer_sh_latest.tar")
        build = ["build", "--network=none", "--build-arg=BASE=bessemer/sh", "--tag=word-count:1"]
        environment = {**os.environ, "DOCKER_BUILDKIT": "0"}
        self.engine.docker(*build, ROOT / "examples/dockerfile", env=environment)
        self.output("code", "upload", self.code, "--image", "word-count:1", "--writable-root")
        result = self.result(self.submit("one two three"))
        self.assert_prints(result, "app in /app, home /home/app: 3 words\n")


def groups_in(log: str) -> str:
    """Engines differ in whether the primary group is also a supplementary one."""
    return log.partition("groups=")[2].partition("\n")[0]


class RefusedEngines(unittest.TestCase):
    def start(self, version: dict | None, info: dict) -> str:
        """What `bessemer dev --containers` says about such an engine; without `version`, none."""
        with tempfile.TemporaryDirectory() as name:
            directory = pathlib.Path(name)
            if version is not None:
                engine = FakeEngine(directory / "engine")
                engine.replies = {"/version": {"ApiVersion": "1.41", **version}, "/info": info}
            port = str(free_ports(1))
            done = subprocess.run(
                [binary(), "dev", "--containers", "--nodes=1", "--dir", name, "--http-port", port],
                env={**own_environment(), "DOCKER_HOST": f"unix://{directory}/engine"},
                capture_output=True,
                text=True,
                timeout=60,
            )
            if version is not None:
                engine.close()
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    def test_a_missing_engine_is_explained(self) -> None:
        self.assertIn("needs a running Docker Engine", self.start(None, {}))

    def test_podman_is_refused(self) -> None:
        version = {"Components": [{"Name": "Podman Engine", "Version": "4.3.1"}]}
        self.assertIn("it is Podman", self.start(version, {}))

    def test_unsupported_settings_are_named(self) -> None:
        for option, setting in [("userns", "userns-remap"), ("rootless", "rootless")]:
            info = {"SecurityOptions": ["name=seccomp,profile=builtin", f"name={option}"]}
            self.assertIn(setting, self.start({}, info))
        self.assertIn("Docker Desktop", self.start({}, {"OperatingSystem": "Docker Desktop"}))

    def test_selinux_is_named(self) -> None:
        mode = pathlib.Path("/sys/fs/selinux/enforce")
        if mode.exists() and mode.read_text() == "0":
            self.skipTest("SELinux is permissive on this machine")
        self.assertIn("selinux-enabled", self.start({}, {"SecurityOptions": ["name=selinux"]}))

"""A private Docker engine with its own data, socket and network namespace, and a registry."""

import contextlib
import io
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tarfile
import tempfile
import unittest
from collections.abc import Iterator

from testkit import skips
from testkit.cases import temporary_directory
from testkit.wait import Failed, under_load, wait_until

IMAGE = "bessemer/busybox:1"
NEEDED = ["dockerd", "docker", "ip", "nsenter", "pgrep", "setpriv", "busybox"]


def missing():
    """What this test lacks here, or an empty text."""
    if os.getuid() != 0:
        return "it must be root"
    lacking = [name for name in NEEDED if not shutil.which(name)]
    if lacking:
        return f"there is no {', '.join(lacking)}"
    linked = subprocess.run(["ldd", shutil.which("busybox")], capture_output=True, text=True)
    return "" if linked.returncode else "busybox is not static (Debian: busybox-static)"


def image(**programs):
    """The files of an image: BusyBox, and programs of this machine under the given names."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for folder in ("app", "bin", "etc", "tmp"):
            entry = tarfile.TarInfo(folder)
            entry.type, entry.mode = tarfile.DIRTYPE, 0o755
            archive.addfile(entry)
        archive.add(os.path.realpath(shutil.which("busybox")), "bin/busybox")
        libraries = set()
        for name, program in programs.items():
            archive.add(os.path.realpath(shutil.which(program)), f"bin/{name}")
            needs = subprocess.run(
                ["ldd", shutil.which(program)], capture_output=True, text=True
            ).stdout
            libraries |= set(re.findall(r"(/\S+) \(", needs))
        for library in libraries:
            archive.add(os.path.realpath(library), library.lstrip("/"))
        applets = subprocess.run(
            ["busybox", "--list"], capture_output=True, text=True
        ).stdout.split()
        for name in set(applets) - {"busybox", *programs}:
            entry = tarfile.TarInfo(f"bin/{name}")
            entry.type, entry.linkname = tarfile.SYMTYPE, "busybox"
            archive.addfile(entry)
    return packed.getvalue()


def of_another_system():
    """A command prefix that mounts `BESSEMER_TEST_ENGINE_USR` on `/usr`, to test another engine."""
    usr = os.environ.get("BESSEMER_TEST_ENGINE_USR")
    return (
        ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /usr; exec "$@"', usr] if usr else []
    )


def emptied(directory):
    """Recreates a directory, in which a killed engine may have left mounts."""
    unmount_below(directory)
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)


def unmount_below(directory):
    places = [
        line.split()[4] for line in pathlib.Path("/proc/self/mountinfo").read_text().splitlines()
    ]
    # What was mounted last goes first.
    for place in reversed(
        [place for place in places if pathlib.Path(place).is_relative_to(directory.absolute())]
    ):
        subprocess.run(["umount", "--lazy", place], capture_output=True)


def groups():
    """Control groups of containers, of all engines."""
    places = pathlib.Path("/sys/fs/cgroup")
    return {
        path
        for pattern in ("docker/*", "*/docker/*")
        for path in places.glob(pattern)
        if len(path.name) == 64
    }


class NoEngine(SystemExit):
    """Ends a program that has nothing to check without one."""


class Engine:
    """A Docker engine that runs while it is entered.

    `disk_mib` gives it a disk in memory, `group` is the parent cgroup of its containers, and
    `settings` are those of its `daemon.json`.
    """

    def __init__(self, directory, disk_mib=0, driver="", group="", settings=None):
        pathlib.Path(directory).mkdir(parents=True, exist_ok=True)
        # Paths of sockets are short.
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="engine-", dir=directory))
        self.socket = pathlib.Path(tempfile.mkdtemp(prefix="bessemer-")) / "engine"
        self.network = self.socket.parent.name
        self.data = self.directory / "data"
        self.disk_mib, self.driver, self.group = disk_mib, driver, group
        self.settings = settings or {}
        self.process = None

    def __enter__(self):
        try:
            subprocess.run(["ip", "netns", "add", self.network], check=True)
            subprocess.run(["ip", "-n", self.network, "link", "set", "lo", "up"], check=True)
            self.data.mkdir()
            if self.disk_mib:
                subprocess.run(
                    ["mount", "-t", "tmpfs", "-o", f"size={self.disk_mib}m", "disk", self.data],
                    check=True,
                )
            self.start()
            # The runner must ignore the health check, and bound the volumes.
            wishes = [
                "ENV PATH=/bin",
                "WORKDIR /app",
                "VOLUME /srv",
                "VOLUME /tmp",
                "HEALTHCHECK --interval=1s CMD touch /mnt/task/ill",
            ]
            build = [
                "import",
                *(word for wish in wishes for word in ("--change", wish)),
                "-",
                IMAGE,
            ]
            self.docker(*build, input=image())
        except (Failed, subprocess.SubprocessError) as failure:
            self.end()
            skips.report("tasks in containers", f"no engine can be started here: {failure}")
            raise NoEngine(skips.STATUS) from failure
        return self

    def start(self):
        # What the machine's own engine is told is not for this one.
        config = self.directory / "config.json"
        config.write_text(json.dumps(self.settings))
        # The setting `mtu` is that of the default bridge.
        bridge = [] if "mtu" in self.settings else ["--bridge=none"]
        # It ends in order with this program, however that ends.
        command = [
            "setpriv",
            "--pdeathsig",
            "TERM",
            "nsenter",
            f"--net=/run/netns/{self.network}",
            *of_another_system(),
            "dockerd",
            *bridge,
            f"--config-file={config}",
            f"--host=unix://{self.socket}",
            f"--data-root={self.data}",
            f"--exec-root={self.socket.parent}/exec",
            f"--pidfile={self.directory}/pid",
            "--max-download-attempts=1",
            f"--storage-driver={self.driver}",
            f"--cgroup-parent={self.group}",
        ]
        log = open(self.directory / "log", "a")
        self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        wait_until(f"the engine answers; its log is {log.name}", 60, self.answers)

    def answers(self) -> bool:
        """Whether the engine serves requests. Raises `Failed` with its log if it has exited."""
        if (status := self.process.poll()) is not None:
            log = (self.directory / "log").read_text(errors="replace")
            raise Failed(f"the engine exited with status {status}; its log ends:\n{log[-3000:]}")
        return subprocess.run(self.words("version"), capture_output=True).returncode == 0

    def words(self, *words):
        return ["docker", "--host", f"unix://{self.socket}", *words]

    def docker(self, *words, **options):
        timeout = under_load(60)
        done = subprocess.run(self.words(*words), capture_output=True, timeout=timeout, **options)
        if done.returncode != 0:
            raise Failed(f"docker {words[0]}: {done.stderr.decode()}")
        return done.stdout.decode().split()

    def left(self):
        """Containers and networks that somebody has made."""
        networks = self.docker("network", "ls", "--filter", "type=custom", "--quiet")
        return self.docker("ps", "--all", "--quiet") + networks

    def remains(self):
        """What the kernel has of containers: where they have their files."""
        mounts = pathlib.Path("/proc/self/mountinfo").read_text().splitlines()
        places = [line.split()[4] for line in mounts]
        return [
            place
            for place in places
            if place.startswith(f"{self.data}/") and place.endswith("/merged")
        ]

    def parents(self):
        """Processes that it has started to be the parents of containers."""
        found = subprocess.run(
            ["pgrep", "--full", f"containerd-shim.* {self.socket.parent}/"],
            capture_output=True,
            text=True,
        )
        return found.stdout.split()

    def kill(self):
        # It takes a part of itself along, which the next one must not take for alive.
        inner_file = self.socket.parent / "exec/containerd/containerd.pid"
        inner = int(inner_file.read_text())
        self.process.kill()
        self.process.wait(under_load(60))
        wait_until("all of it is gone", 20, lambda: not pathlib.Path(f"/proc/{inner}").exists())
        # Docker does not start if another process has reused an id in one of these files.
        inner_file.unlink()
        (self.directory / "pid").unlink()

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(under_load(60))

    def __exit__(self, *_):
        try:
            wait_until("all containers are removed", 120, self.remove_containers, 0.5)
        finally:
            self.end()

    def remove_containers(self):
        """Whether none was left. The engine refuses those that a stopped node began to remove."""
        left = self.docker("ps", "--all", "--quiet")
        if left:
            try:
                self.docker("rm", "--force", *left)
            except Failed as error:
                if not any(text in str(error) for text in ("in progress", "No such container")):
                    raise
        return not left

    def end(self):
        if self.process:
            self.stop()
        subprocess.run(["ip", "netns", "delete", self.network])
        unmount_below(self.data)
        shutil.rmtree(self.directory, ignore_errors=True)
        shutil.rmtree(self.socket.parent, ignore_errors=True)


class Registry:
    """A registry that requires a password, with an image that the engine does not have."""

    ADDRESS, USER, PASSWORD = "127.0.0.1:5000", "team", "what? is~this>"
    HASH = "$2b$12$JVT4NEmOMUyH7HZZtzonl.cYzzzR17rPiCYOpk0mENoFv3I4Cy2i."  # by bcrypt

    def __init__(self, directory, engine):
        self.directory, self.engine, self.process = directory / "registry", engine, None
        self.image = f"{self.ADDRESS}/team/app:1"

    def program(self):
        """Its path, or None. The package is only unpacked: installing it would start a service."""
        self.directory.mkdir(parents=True, exist_ok=True)
        unpacked = self.directory / "usr/bin/docker-registry"
        found = unpacked if unpacked.exists() else shutil.which("docker-registry")
        if found or not shutil.which("apt-get"):
            return found
        download = "apt-get download -qq docker-registry"
        # The package lists may be missing or outdated.
        fetched = subprocess.run(
            f"({download} || (apt-get update -qq; {download}))"
            " && dpkg-deb -x docker-registry_*.deb .",
            shell=True,
            cwd=self.directory,
            capture_output=True,
        )
        return unpacked if fetched.returncode == 0 else None

    def __enter__(self):
        program = self.program()
        (self.directory / "users").write_text(f"{self.USER}:{self.HASH}\n")
        config = {
            "version": "0.1",
            "http": {"addr": self.ADDRESS},
            "storage": {"filesystem": {"rootdirectory": str(self.directory / "data")}},
            "auth": {"htpasswd": {"realm": "r", "path": str(self.directory / "users")}},
        }
        (self.directory / "config.yml").write_text(json.dumps(config))
        log = open(self.directory / "log", "a")
        command = [
            "nsenter",
            f"--net=/run/netns/{self.engine.network}",
            program,
            "serve",
            self.directory / "config.yml",
        ]
        self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        login = [
            "--config",
            self.directory / "docker",
            "login",
            "--username",
            self.USER,
            "--password-stdin",
            self.ADDRESS,
        ]

        def accepts():
            words, password = self.engine.words(*login), self.PASSWORD.encode()
            return subprocess.run(words, input=password, capture_output=True).returncode == 0

        wait_until(f"the registry answers; its log is {log.name}", 30, accepts)
        # With files that no other image has: else only their list would be fetched.
        self.push(self.image, "ENV PATH=/bin", env="env")
        self.engine.docker("rmi", self.image)
        return self

    def push(self, name, change, **programs):
        """Gives it an image, which the engine has then, too. Its id there."""
        made = self.engine.docker("import", "--change", change, "-", name, input=image(**programs))
        self.engine.docker("--config", self.directory / "docker", "push", name)
        return made[0]

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(30)

    def layer(self):
        """The file of the largest one."""
        return max(
            self.directory.glob("data/docker/registry/v2/blobs/**/data"),
            key=lambda file: file.stat().st_size,
        )


@contextlib.contextmanager
def engine_or_skip(**options: object) -> Iterator[Engine]:
    """An `Engine` for a test class, which is skipped if none can be started."""
    if lacking := missing():
        raise unittest.SkipTest(lacking)
    try:
        with temporary_directory() as directory, Engine(directory, **options) as engine:
            yield engine
    except NoEngine as error:
        raise unittest.SkipTest("no container engine can be started") from error

"""Tasks in containers, on an engine of this test's own.

Starts a Docker engine with its own data, socket and network name space, gives it an image of a shell that needs
nothing else, and runs the tests of the runner, then tasks on a cluster whose nodes share the engine. Whatever else
runs on this machine is not touched.
"""

import argparse
import io
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile

import cluster as clusters
import skips
import workers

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
    """The files of an image: a shell with what it needs, and by their names there programs of this machine."""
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
            needs = subprocess.run(["ldd", shutil.which(program)], capture_output=True, text=True).stdout
            libraries |= set(re.findall(r"(/\S+) \(", needs))
        for library in libraries:
            archive.add(os.path.realpath(library), library.lstrip("/"))
        applets = subprocess.run(["busybox", "--list"], capture_output=True, text=True).stdout.split()
        for name in set(applets) - {"busybox", *programs}:
            entry = tarfile.TarInfo(f"bin/{name}")
            entry.type, entry.linkname = tarfile.SYMTYPE, "busybox"
            archive.addfile(entry)
    return packed.getvalue()


def of_another_system():
    """Words before a command that has it find the programs and libraries in `BESSEMER_TEST_ENGINE_USR` instead of `/usr`,
    if that is set: so an engine of another version can be tested."""
    usr = os.environ.get("BESSEMER_TEST_ENGINE_USR")
    return ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /usr; exec "$@"', usr] if usr else []


def emptied(directory):
    """Makes that directory anew. An engine that was killed there may have left something mounted."""
    unmount_below(directory)
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)


def unmount_below(directory):
    places = [line.split()[4] for line in pathlib.Path("/proc/self/mountinfo").read_text().splitlines()]
    # What was mounted last goes first.
    for place in reversed([place for place in places if pathlib.Path(place).is_relative_to(directory.absolute())]):
        subprocess.run(["umount", "--lazy", place], capture_output=True)


def groups():
    """Control groups of containers, of all engines."""
    places = pathlib.Path("/sys/fs/cgroup")
    return {path for pattern in ("docker/*", "*/docker/*") for path in places.glob(pattern) if len(path.name) == 64}


class NoEngine(SystemExit):
    """Ends a program that has nothing to check without one."""


class Engine:
    """A Docker engine for as long as it is entered; with a disk of its own in memory if that is given a size, and with its
    containers below the control group `group` if one is named. `settings` are those of its `daemon.json`."""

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
                subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={self.disk_mib}m", "disk", self.data], check=True)
            self.start()
            # What its author wants is not to happen: to look after its health, and to have files without a limit.
            wishes = ["ENV PATH=/bin", "WORKDIR /app", "VOLUME /srv", "VOLUME /tmp", "HEALTHCHECK --interval=1s CMD touch /mnt/task/ill"]
            build = ["import", *(word for wish in wishes for word in ("--change", wish)), "-", IMAGE]
            self.docker(*build, input=image())
        except (clusters.Failed, subprocess.SubprocessError) as failure:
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
        command = ["setpriv", "--pdeathsig", "TERM", "nsenter", f"--net=/run/netns/{self.network}", *of_another_system(),
                   "dockerd", *bridge, f"--config-file={config}",
                   f"--host=unix://{self.socket}", f"--data-root={self.data}",
                   f"--exec-root={self.socket.parent}/exec", f"--pidfile={self.directory}/pid",
                   "--max-download-attempts=1", f"--storage-driver={self.driver}", f"--cgroup-parent={self.group}"]
        log = open(self.directory / "log", "a")
        self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        answers = lambda: subprocess.run(self.words("version"), capture_output=True).returncode == 0  # noqa: E731
        clusters.wait_until(f"the engine answers; its log is {log.name}", 60, answers)

    def words(self, *words):
        return ["docker", "--host", f"unix://{self.socket}", *words]

    def docker(self, *words, **options):
        done = subprocess.run(self.words(*words), capture_output=True, timeout=60, **options)
        if done.returncode != 0:
            raise clusters.Failed(f"docker {words[0]}: {done.stderr.decode()}")
        return done.stdout.decode().split()

    def left(self):
        """Containers and networks that somebody has made."""
        networks = self.docker("network", "ls", "--filter", "type=custom", "--quiet")
        return self.docker("ps", "--all", "--quiet") + networks

    def remains(self):
        """What the kernel has of containers: where they have their files."""
        mounts = pathlib.Path("/proc/self/mountinfo").read_text().splitlines()
        places = [line.split()[4] for line in mounts]
        return [place for place in places if place.startswith(f"{self.data}/") and place.endswith("/merged")]

    def parents(self):
        """Processes that it has started to be the parents of containers."""
        found = subprocess.run(["pgrep", "--full", f"containerd-shim.* {self.socket.parent}/"], capture_output=True, text=True)
        return found.stdout.split()

    def kill(self):
        # It takes a part of itself along, which the next one must not take for alive.
        inner = int((self.socket.parent / "exec/containerd/containerd.pid").read_text())
        self.process.kill()
        self.process.wait(60)
        clusters.wait_until("all of it is gone", 20, lambda: not pathlib.Path(f"/proc/{inner}").exists())

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(60)

    def __exit__(self, *_):
        try:
            clusters.wait_until("all containers are removed", 120, self.remove_containers, 0.5)
        finally:
            self.end()

    def remove_containers(self):
        """Whether none was left. The engine refuses those that a stopped node began to remove."""
        left = self.docker("ps", "--all", "--quiet")
        if left:
            try:
                self.docker("rm", "--force", *left)
            except clusters.Failed as error:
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
    """A registry that wants a password, beside the engine, with an image that the engine does not have."""

    ADDRESS, USER, PASSWORD = "127.0.0.1:5000", "team", "what? is~this>"
    HASH = "$2b$12$JVT4NEmOMUyH7HZZtzonl.cYzzzR17rPiCYOpk0mENoFv3I4Cy2i."  # by bcrypt

    def __init__(self, directory, engine):
        self.directory, self.engine, self.process = directory / "registry", engine, None
        self.image = f"{self.ADDRESS}/team/app:1"

    def program(self):
        """Where it is; `None` where it cannot be had. Its package would start one at once, so it is only unpacked."""
        self.directory.mkdir(parents=True, exist_ok=True)
        unpacked = self.directory / "usr/bin/docker-registry"
        found = unpacked if unpacked.exists() else shutil.which("docker-registry")
        if found or not shutil.which("apt-get"):
            return found
        download = "apt-get download -qq docker-registry"
        # The package lists may be missing or outdated.
        fetched = subprocess.run(f"({download} || (apt-get update -qq; {download})) && dpkg-deb -x docker-registry_*.deb .",
                                 shell=True, cwd=self.directory, capture_output=True)
        return unpacked if fetched.returncode == 0 else None

    def __enter__(self):
        program = self.program()
        (self.directory / "users").write_text(f"{self.USER}:{self.HASH}\n")
        config = {"version": "0.1", "http": {"addr": self.ADDRESS},
                  "storage": {"filesystem": {"rootdirectory": str(self.directory / "data")}},
                  "auth": {"htpasswd": {"realm": "r", "path": str(self.directory / "users")}}}
        (self.directory / "config.yml").write_text(json.dumps(config))
        log = open(self.directory / "log", "a")
        command = ["nsenter", f"--net=/run/netns/{self.engine.network}", program, "serve", self.directory / "config.yml"]
        self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        login = ["--config", self.directory / "docker", "login", "--username", self.USER, "--password-stdin", self.ADDRESS]
        knows = lambda: subprocess.run(  # noqa: E731
            self.engine.words(*login), input=self.PASSWORD.encode(), capture_output=True).returncode == 0
        clusters.wait_until(f"the registry answers; its log is {log.name}", 30, knows)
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
        return max(self.directory.glob("data/docker/registry/v2/blobs/**/data"), key=lambda file: file.stat().st_size)


def private_images(cluster, registry):
    """What is wrong with images that need a password, or an empty text."""
    run = cluster.run
    run("code", "upload", "private", "--image", registry.image, "--command", "echo private").check_returncode()
    login = ["registry", "login", registry.ADDRESS, "--username", registry.USER]
    for password in ("", "wrong"):
        if password:
            run(*login, input=password).check_returncode()
        done = run("task", "submit", "private", "--wait")
        if done.returncode == 0 or "for this project" not in done.stdout + done.stderr:
            return f"with the password {password!r}: {done}"
    run(*login, input=registry.PASSWORD + "\n").check_returncode()
    # A part of it is missing at first: the pull breaks off, and the task waits for another one.
    layer = registry.layer()
    whole = layer.read_bytes()
    layer.write_bytes(whole[:1000])
    task = json.loads(run("task", "submit", "private", "--json").stdout)["id"]
    look = lambda: json.loads(run("task", "info", task, "--json").stdout)  # noqa: E731
    clusters.wait_until("a pull has broken off", 60, lambda: len(look().get("attempts", [])) > 1)
    layer.write_bytes(whole)
    clusters.wait_until("the next one has not", 60, lambda: look()["state"] == "complete")
    # It is there now. Others have it by none of its names.
    other = run("project", "create", "other").stdout.strip()
    token = run("token", "create", "--project", other, "--token", cluster.info["admin_token"]).stdout.strip()
    known = registry.engine.docker("inspect", "--format", "{{.Id}}", registry.image)[0]
    for name in (registry.image, registry.image.replace(":1", "@" + known), known, known.split(":")[1][:12]):
        own = ["--project", other, "--token", token]
        run("code", "upload", "stolen", "--image", name, "--command", "echo stolen", *own).check_returncode()
        done = run("task", "submit", "stolen", "--wait", *own)
        if done.returncode == 0 or "stolen" in done.stdout:
            return f"another project has {name}: {done}"
    return ""


def moved_tag(cluster, registry):
    """What is wrong with tasks whose tag is moved to another image, or an empty text. Their project has the password."""
    name, said = f"{registry.ADDRESS}/team/moved:1", []

    def submit():
        said.append(cluster.run("task", "submit", "moved", "--follow").stdout.strip())
    upload = ["code", "upload", "moved", "--image", name, "--command", "echo $SAYS"]
    old = registry.push(name, "ENV PATH=/bin SAYS=old")
    cluster.run(*upload).check_returncode()
    submit()
    registry.push(name, "ENV PATH=/bin SAYS=new")
    # This machine has not heard of it.
    registry.engine.docker("tag", old, name)
    submit()
    cluster.run(*upload).check_returncode()
    submit()
    if said != ["old", "old", "new"]:
        return f"tasks of a moved tag said {said}"
    cluster.run("registry", "login", registry.ADDRESS, "--username", registry.USER, input="expired").check_returncode()
    cluster.run(*upload).check_returncode()
    done = cluster.run("task", "submit", "moved", "--wait")
    return "" if done.returncode and "registry login" in done.stdout + done.stderr else f"with an expired password: {done}"


def full_disk(options):
    """What is wrong with a task whose engine has no room for its container, or an empty text."""
    with Engine(options.dir, disk_mib=64) as engine, Nodes(options, engine, 1) as cluster:
        cluster.run("code", "upload", "full", "--image", IMAGE, "--command", "true").check_returncode()
        filler = engine.data / "filler"
        with open(filler, "wb", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(4096))
            except OSError:
                pass
        task = json.loads(cluster.run("task", "submit", "full", "--json").stdout)["id"]
        look = lambda: json.loads(cluster.run("task", "info", task, "--json").stdout)  # noqa: E731
        clusters.wait_until("its user reads why", 60, lambda: "no space left" in look()["message"])
        filler.unlink()
        clusters.wait_until("it runs when there is room", 90, lambda: look()["state"] == "complete")
    return ""


def refused(options):
    """What is wrong with an engine that copies images, or an empty text."""
    with Engine(options.dir, driver="vfs") as engine:
        env = {**clusters.own_environment(), "BESSEMER_CONTAINER_ENGINE": str(engine.socket)}
        done = subprocess.run([options.binary, "run", "--image", IMAGE, "--command", "true"], env=env, capture_output=True, text=True, timeout=60)
    return "" if done.returncode != 0 and "Use overlay2" in done.stderr else f"an engine with vfs: {done}"


def restarted(cluster, engine):
    """What is wrong with a task whose engine is stopped and started under it, or an empty text."""
    # Longer than a stopped engine waits for its containers.
    command = "echo attempt $TASK_ATTEMPT; test $TASK_ATTEMPT != 1 || sleep 60"
    cluster.run("code", "upload", "naps", "--image", IMAGE, "--command", command).check_returncode()
    task = json.loads(cluster.run("task", "submit", "naps", "--json").stdout)["id"]
    clusters.wait_until("it runs", 30, lambda: "attempt 1" in cluster.run("task", "logs", task).stdout)
    engine.stop()
    engine.start()
    look = lambda: json.loads(cluster.run("task", "info", task, "--json").stdout)  # noqa: E731
    clusters.wait_until("it has run again", 60, lambda: look()["state"] == "complete")
    log = cluster.run("task", "logs", task).stdout
    return "" if log.startswith("attempt 1\nattempt ") else f"its log is {log!r}"


def labelled(engine):
    """What is wrong with what containers say of whose they are, or an empty text."""
    told = '{{.Label "bessemer.cluster"}},{{.Label "bessemer.machine"}}'
    found = engine.docker("ps", "--filter", "label=bessemer.cluster", "--format", told)
    is_well = found and all(re.fullmatch(r"dev-\w+,node-[123]", one) for one in found)
    return "" if is_well else f"containers have the labels {found}"


def odd_workers(cluster):
    """What is wrong with workers that misbehave in containers, or an empty text. The image has no Python."""
    suite = workers.Workers(cluster)
    for name, program, *expected in workers.WORKERS:
        wrong = "python3" not in program and suite.check(name, program, *expected)
        if wrong:
            return f"a worker that {name}: {wrong}"
    return ""


class Nodes(clusters.Cluster):
    """A cluster whose nodes have containers of one engine."""

    def __init__(self, options, engine, nodes):
        super().__init__(options.binary, options.dir / f"cluster-{nodes}", nodes=nodes, fresh=True)
        self.extra_environment = {"BESSEMER_CONTAINER_ENGINE": str(engine.socket),
                                  "BESSEMER_CONTAINER_IMAGES_DIR": str(options.dir / "images"), **workers.LIMITS}

    def run(self, *words, **given):
        env = {**clusters.own_environment(), "BESSEMER_DIR": str(self.directory)}
        return subprocess.run([self.binary, *map(str, words)], env=env, capture_output=True, text=True, timeout=90, **given)


def on_a_cluster(options, engine):
    """What is wrong with tasks whose nodes have containers, or an empty text."""
    stacks = pathlib.Path(__file__).parent.parent / ".ci/stacks.py"
    subprocess.run([sys.executable, stacks, "sh", "--dir", options.dir / "images"], check=True, stdout=subprocess.DEVNULL)
    script = options.dir / "hello.sh"
    script.write_text('echo "hello, $(cat "$PAYLOAD_FILE"), of $(id -u) in $PWD"; exit 3\n')
    said = []
    with Nodes(options, engine, 3) as cluster:
        for upload in (["zipped", script], ["named", "--image", IMAGE, "--command", "echo in $PWD"]):
            cluster.run("code", "upload", *upload).check_returncode()
            done = cluster.run("task", "submit", upload[0], "world", "--follow")
            said.append((done.returncode, done.stdout))
        wrong = labelled(engine) or odd_workers(cluster) or ("" if options.short else restarted(cluster, engine))
        if wrong:
            return wrong
    wanted = [(3, "hello, world, of 65533 in /mnt/task\n"), (0, "in /app\n")]
    if said != wanted:
        return f"{said} instead of {wanted}"
    if options.short:
        return ""
    registry = Registry(options.dir, engine)
    if not registry.program():
        skips.report("images that need a password", "there is no docker-registry")
        return ""
    with registry, Nodes(options, engine, 1) as cluster:
        return private_images(cluster, registry) or moved_tag(cluster, registry)


def planted():
    """Names of the bugs that can be planted where workers have containers."""
    text = (pathlib.Path(__file__).parent.parent / "crates/seam/src/mutants.rs").read_text()
    return re.findall(r'^    \w+ "([^"]+)" "runner/containers/', text, flags=re.M)


def environment(options, engine):
    """Of the runner's tests."""
    return {**os.environ, "BESSEMER_TEST_ENGINE": str(engine.socket), "BESSEMER_TEST_SHIM": str(options.shim)}


def runner_tests(options):
    """They are marked as ignored, since they need an engine."""
    return [*options.tests, "--", "--ignored"]


def hunt(options):
    """Runs the tests with each planted bug, or that one; gives those that no test has found."""
    survivors = []
    for name in [options.only] if options.only else planted():
        # A new one: tests that fail leave their networks, and on an engine that has no more, all fail for any bug.
        with Engine(options.dir) as engine:
            env = {**environment(options, engine), "BESSEMER_TEST_MUTANT": name}
            done = subprocess.run(runner_tests(options), env=env, timeout=300, capture_output=True, text=True)
        found = sorted(set(re.findall(r"^test ([\w:]+) \.\.\. FAILED|^([\w:]+) --- FAILED", done.stdout, flags=re.M)))
        names = ", ".join(one or other for one, other in found)
        print(f"    {'found   ' if names else 'SURVIVED'} {name}{': ' if names else ''}{names}", flush=True)
        survivors += [] if names else [name]
    return survivors


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True, type=pathlib.Path)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--shim", type=pathlib.Path, help="static program of crates/shim, for the tests of the runner")
    parser.add_argument("--short", action="store_true", help="without registries, engine restarts and full disks")
    parser.add_argument("--planted", action="store_true", help="run the tests with each planted bug, which they must find")
    parser.add_argument("--only", help="this planted bug alone")
    parser.add_argument("tests", nargs="*", help="the `cargo test` command for the runner's tests")
    options = parser.parse_args()
    lacking = missing()
    if lacking:
        skips.stop("tasks in containers", lacking)
    emptied(options.dir)
    if options.planted:
        sys.exit(1 if hunt(options) else 0)
    failures = 0
    with Engine(options.dir) as engine:
        if options.tests:
            failures += subprocess.run(runner_tests(options), env=environment(options, engine), timeout=500).returncode != 0
        try:
            wrong = on_a_cluster(options, engine) or ("" if options.short else full_disk(options) or refused(options))
        except NoEngine:
            wrong = "a second engine, though the first could be started"
        if wrong:
            print(f"    FAILED {wrong}")
            failures += 1
        # A test that failed has not tidied up.
        if not failures:
            clusters.wait_until("no container and no network is left", 60, lambda: not engine.left())
    print(f"containers: {failures} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()

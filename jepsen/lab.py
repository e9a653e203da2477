"""Machines of this program's own: each node has its network, its disk, its control groups.

A `Lab` is a `cluster.Cluster` whose nodes are started here, one process each, and started again when they end, unless
somebody holds them down. All nodes hang on one switch. What goes wrong with them is in `faults/`.
With `networks_only` nodes share this machine's disk, mounts and control groups: so what they leave there stays to be seen.

Needs root, `ip`, `nsenter`, loop devices and mkfs.ext4; `lacking` says what is not there.
"""

import contextlib
import ctypes
import itertools
import json
import os
import pathlib
import random
import secrets
import shutil
import signal
import subprocess
import threading
import time

import filling
import harness
import power
from clients import clusters
from testkit import beanstalkd

HTTP, OPS, PEER = 8080, 9080, 7080
# Addresses for nodes.
HOSTS = 250
# A node that has ended begins again after this long.
AGAIN_S = 0.3
GONE_S = 10
LAST_WORDS = 4000
CONTROLLERS = ("memory", "cpu", "blkio", "freezer")
GROUPS = pathlib.Path("/sys/fs/cgroup")
# Small enough that a node which was away for a while gets a snapshot.
SETTINGS = {"log_segment_bytes": 16 << 20, "log_bytes_max": 32 << 20, "memtable_bytes": 8 << 20, "runner_slots": 2,
            "disk_low_water_bytes": 96 << 20}


def lacking():
    """What this machine has not got, or an empty text."""
    if os.geteuid() != 0:
        return "it must be root"
    missing = [name for name in ("ip", "nsenter", "mkfs.ext4", "nft") if not shutil.which(name)]
    if not os.path.exists("/dev/loop-control"):
        missing.append("/dev/loop-control")
    return f"there is no {', '.join(missing)}" if missing else ""


def with_own_mounts():
    """From now on this program's disks are nobody else's: another one that begins meanwhile, as another lab, would have them
    among its own mounts, and keep them in use. To be called before there are threads."""
    new_mounts = 0x20000
    if ctypes.CDLL(None, use_errno=True).unshare(new_mounts) != 0:
        raise OSError(ctypes.get_errno(), "no mounts of its own")
    power.command("mount", "--make-rprivate", "/")


def ip(*words):
    power.command("ip", *map(str, words))


class Damaged(clusters.Failed):
    """A node ends again and again. What was done to its disk a while ago has come out now: nobody had read it since."""

    def __init__(self, node):
        super().__init__(f"node {node} finds its disk damaged")
        self.node = node


class Machine:
    """A node with what it stands on. Its id is never given to another one."""

    def __init__(self, lab, number):
        self.lab, self.id = lab, number
        self.address = lab.free_address(number)
        self.namespace = f"{lab.name}-{number}"
        self.dir = lab.directory / f"node-{number}"
        self.disk = None if lab.networks_only else filling.SmallDisk(lab.directory / f"disk-{number}", self.dir)
        self.process = None
        self.environment = {}
        # How many faults hold it down.
        self.held = 0
        self.lock = threading.RLock()
        self.ended_at = 0.0
        self.exits = []
        # Its disk may hold something wrong that nobody has read yet.
        self.suspect = False

    @property
    def pid(self):
        return self.process.pid if self.process and self.process.poll() is None else None

    @property
    def log(self):
        return self.lab.directory / f"node-{self.id}.log"

    @property
    def certificates(self):
        return self.lab.directory / "tls" / f"node-{self.id}"

    def entry(self):
        url = f"{'https' if self.lab.tls else 'http'}://{self.address}:{HTTP}"
        return {"id": self.id, "pid": self.pid, "http": url, "metrics": f"http://{self.address}:{OPS}/metrics"}

    def metric(self, name):
        """What it says of `bessemer_NAME`; 0 when it says nothing."""
        try:
            return harness.metrics(self.entry()["metrics"])[f"bessemer_{name}"]
        except (clusters.Unsent, clusters.Unknown, KeyError):
            return 0

    # ---- what it stands on --------------------------------------------------------------------

    def make(self):
        ip("netns", "add", self.namespace)
        ip("link", "add", "eth0", "netns", self.namespace, "type", "veth", "peer", "name", f"n{self.id}", "netns", self.lab.switch)
        ip("-n", self.namespace, "addr", "add", f"{self.address}/24", "dev", "eth0")
        for name in ("lo", "eth0"):
            ip("-n", self.namespace, "link", "set", name, "up")
        ip("-n", self.lab.switch, "link", "set", f"n{self.id}", "master", "switch", "up")
        for group in self.groups():
            group.mkdir(parents=True, exist_ok=True)
        if self.disk:
            self.disk.make()

    def remove(self):
        self.end()
        shutil.rmtree(self.certificates, ignore_errors=True)
        if self.disk:
            self.disk.remove()

    def end(self):
        """Its disk stays, as a file."""
        self.hold()
        self.kill()
        # What its node has begun would keep the disk in use.
        self.kill_all()
        if self.disk:
            self.disk.try_unmount()
        subprocess.run(["ip", "netns", "delete", self.namespace], capture_output=True)
        for group in self.groups():
            with contextlib.suppress(OSError):
                for inner in sorted(group.glob("**/"), reverse=True):
                    inner.rmdir()

    def groups(self):
        """Its own control groups, where there is such a controller (version 1)."""
        return [self.group(one) for one in CONTROLLERS if (GROUPS / one).is_dir() and not self.lab.networks_only]

    def group(self, controller):
        return GROUPS / controller / self.lab.name / str(self.id)

    def run(self, *words, **options):
        """Runs a command in its network."""
        command = ["nsenter", f"--net=/run/netns/{self.namespace}", *map(str, words)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, **options)
        if done.returncode != 0:
            raise clusters.Failed(f"{' '.join(command)}: {done.stderr.strip()}")
        return done.stdout

    # ---- its process --------------------------------------------------------------------------

    def security(self):
        """The keys for TLS, or those for clear text."""
        if not self.lab.tls:
            return {"insecure_peers": True, "tls_allow_plaintext": True}
        if not self.certificates.exists():
            self.lab.generate("add-node", self.address, "--id", self.id)
        files = {"cert": "node.pem", "key": "node.key", "ca": "ca.pem"}
        return {f"{side}tls_{key}_file": str(self.certificates / name) for side in ("", "peer_") for key, name in files.items()}

    def configure(self, members):
        settings = {
            "node_id": self.id, "cluster_id": self.lab.name, "data_dir": str(self.dir / "data"),
            "http_listen": f"{self.address}:{HTTP}", "ops_listen": f"{self.address}:{OPS}",
            "peer_listen": f"{self.address}:{PEER}", **self.security(),
            "beanstalkd_listen": f"{self.address}:{beanstalkd.PORT}",
            "beanstalkd_tls": self.lab.tls, "insecure_beanstalkd": not self.lab.tls,
            # Faults meet both kinds of node: with a single thread, and with one for each core.
            "threads": self.id % 2,
            "push_allow_networks": [f"{self.lab.receiver_address}/32"],
            "encryption_key_file": str(self.lab.directory / "encryption.key"),
            "admin_token_file": str(self.lab.directory / "admin_token"), **SETTINGS}
        lines = [f"{name} = {json.dumps(value)}\n" for name, value in settings.items()]
        first = ", ".join(f'{{ id = {one.id}, peer = "{one.address}:{PEER}", http = "{one.address}:{HTTP}" }}' for one in members)
        (self.lab.directory / f"node-{self.id}.toml").write_text("".join(lines) + f"members = [{first}]\n")

    def start(self):
        def enter():
            for group in self.groups():
                (group / "cgroup.procs").write_text("0")

        with self.lock, open(self.log, "ab") as log:
            if self.pid:
                return
            self.process = subprocess.Popen(
                ["nsenter", f"--net=/run/netns/{self.namespace}", *self.lab.without_disks(self), self.lab.binary,
                 "node", "--config", str(self.lab.directory / f"node-{self.id}.toml"), "--end-with-input"],
                stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True, preexec_fn=enter,
                env={**clusters.own_environment(), "BESSEMER_DRAIN_DELAY_MS": "0", **clusters.NO_DRAIN_ENV,
                     **clusters.UNISOLATED_ENV, **self.lab.extra_environment, **self.environment})

    def look(self):
        """Notes that it has ended, and starts it again when its time has come."""
        with self.lock:
            if self.process is None:
                return
            if self.process.poll() is not None and self.ended_at == 0.0:
                self.ended_at = time.monotonic()
                self.exits.append(self.process.returncode)
                said = self.log.read_text(errors="replace")[-LAST_WORDS:]
                if self.process.returncode == -signal.SIGABRT and " panicked at " in said:
                    self.lab.wrongs.append(f"node {self.id} has panicked: {said}")
                if "this node diverged" in said:
                    self.lab.wrongs.append(f"node {self.id} reported divergence: {said}")
            if self.ended_at and not self.held and time.monotonic() > self.ended_at + AGAIN_S:
                self.ended_at = 0.0
                self.start()

    def kill(self, how=signal.SIGKILL, within_s=GONE_S):
        """Gives its number once the kernel has it no more; None for one that did not run."""
        pid = self.pid
        if pid is None:
            return None
        os.kill(pid, how)
        clusters.wait_until(f"node {self.id} gone", within_s, lambda: self.pid != pid, 0.002)
        self.look()
        return pid

    def kill_all(self):
        """Ends all that runs on it, also what its node has begun."""
        def are_gone():
            left = [int(pid) for path in GROUPS.glob(f"freezer/{self.lab.name}/{self.id}/**/cgroup.procs")
                    for pid in path.read_text().split()]
            for pid in left:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not left and self.pid is None

        # Workers have mounts of their own, which keep a disk in use.
        clusters.wait_until(f"all of node {self.id} gone", GONE_S, are_gone, 0.002)
        self.look()

    def hold(self):
        """Nobody starts it again until it is let go."""
        with self.lock:
            self.held += 1

    def let_go(self):
        with self.lock:
            self.held -= 1


class Lab(clusters.Cluster):
    def __init__(self, binary, directory, nodes=3, networks_only=False, tls=False):
        super().__init__(binary, directory, nodes, tls=tls)
        self.networks_only = networks_only
        self.machines = {}
        # What nodes have done that no client sees: last words of those that met a bug of their own, too much that is written.
        self.wrongs = []
        # The workload that has an engine, while there is one.
        self.containers = None
        self.writing = threading.Lock()
        self.stopping = threading.Event()
        self.keeper = threading.Thread(target=self.keep, name="keeper", daemon=True)

    def find_room(self):
        taken = subprocess.run(["ip", "-brief", "addr"], capture_output=True, text=True).stdout
        free = [number for number in range(1, 250) if f"10.213.{number}." not in taken]
        number = random.SystemRandom().choice(free)
        self.subnet, self.name = f"10.213.{number}", f"bessemer-lab-{number}"
        self.switch = f"{self.name}-0"
        self.uplink = f"lab{number}"
        # Of the switch itself, where subscribers of push queues listen.
        self.receiver_address = f"{self.subnet}.253"

    def start(self):
        self.find_room()
        # What a run that was killed has left.
        for place in self.directory.glob("node-*/"):
            subprocess.run(["umount", place], capture_output=True)
        self.remove()
        self.claim()
        admin = secrets.token_hex(16)
        (self.directory / "admin_token").write_text(admin)
        (self.directory / "encryption.key").touch(0o600)
        (self.directory / "encryption.key").write_text(secrets.token_hex(32))
        self.info = {"nodes": [], "project_id": "", "token": "", "admin_token": admin}
        try:
            ip("netns", "add", self.switch)
            # Without an address of its own, a bridge changes it as nodes come and go.
            ip("-n", self.switch, "link", "add", "switch", "address", "02:00:00:00:00:fd", "type", "bridge")
            ip("link", "add", self.uplink, "type", "veth", "peer", "name", "host", "netns", self.switch)
            ip("addr", "add", f"{self.subnet}.254/24", "dev", self.uplink)
            ip("link", "set", self.uplink, "up")
            ip("-n", self.switch, "link", "set", "host", "master", "switch", "up")
            ip("-n", self.switch, "addr", "add", f"{self.receiver_address}/24", "dev", "switch")
            ip("-n", self.switch, "link", "set", "switch", "up")
            first = [self.add(number) for number in range(1, self.node_count + 1)]
            self.equip(first)
            if self.tls:
                written = self.generate("init", *(machine.address for machine in first), "--cluster-id", self.name)
                self.info["ca_file"] = written["ca_file"]
                clusters.TRUST.load_verify_locations(written["ca_file"])
            for machine in first:
                machine.configure(first)
                machine.start()
            self.keeper.start()
            self.reload()
            self.prepare()
        except BaseException:
            self.stop()
            raise
        return self

    def equip(self, machines):
        """For subclasses: the first machines exist, and their nodes have not started yet."""

    def generate(self, *words):
        """Runs `bessemer cluster init` or `add-node`, and returns its JSON."""
        command = [self.binary, "cluster", *map(str, words), "--json", "--out", str(self.directory / "tls")]
        done = subprocess.run(command, env=clusters.own_environment(), capture_output=True, text=True, timeout=60)
        if done.returncode != 0:
            raise clusters.Failed(f"{' '.join(command)}: {done.stderr.strip()}")
        return json.loads(done.stdout)

    def add(self, number):
        machine = self.machines[number] = Machine(self, number)
        machine.make()
        return machine

    def prepare(self):
        """A project, and a token for it."""
        self.wait_leader(60)
        project = self.manage("POST", "/v1/projects", {"name": "lab"})["id"]
        token = self.manage("POST", f"/v1/projects/{project}/tokens", {"name": "lab", "role": "owner"})["token"]
        self.info |= {"project_id": project, "token": token}
        self.write()

    def manage(self, method, path, body=None, within_s=30):
        """Asks as the operator, until a node has done it."""
        key, deadline, last = secrets.token_hex(8), time.monotonic() + within_s, None
        for turn in itertools.count():
            try:
                url = self.urls[turn % len(self.urls)]
                last = clusters.request(url, method, path, self.info["admin_token"], body, key, 10.0)
                if last.status < 300:
                    return last.body
                # 409: only the leader changes members.
                if last.status not in (409, 500, 503):
                    break
            except (clusters.Unsent, clusters.Unknown) as error:
                last = error
            if time.monotonic() > deadline:
                break
            time.sleep(0.1)
        raise clusters.Failed(f"{method} {path}: {last}")

    def write(self):
        new = self.directory / "cluster.json.new"
        with self.writing:
            new.write_text(json.dumps(self.info))
            new.rename(self.directory / "cluster.json")

    def reload(self):
        self.info["nodes"] = [machine.entry() for _, machine in sorted(self.machines.items())]
        return self.info

    def keep(self):
        while not self.stopping.wait(0.02):
            for machine in list(self.machines.values()):
                machine.look()

    def look_at_disks(self):
        """The state needs no log of its own beside that of the group: what it has is empty."""
        for machine in self.machines.values():
            logs = [file for file in (machine.dir / "data/state").rglob("[0-9]*.log") if file.stat().st_size]
            self.wrongs += [f"the state of node {machine.id} keeps a log: {file.name}" for file in logs[:1]]

    def kill(self, node_id):
        return self.machines[node_id].kill()

    def members(self):
        """What the leader says of each member, by its id."""
        status = next(filter(None, map(self.status, range(len(self.urls)))), None)
        return {member["node"]: member for member in status["members"]} if status else {}

    def index(self, machine):
        return [node["id"] for node in self.reload()["nodes"]].index(machine.id)

    def serves(self, machine, within_s=60):
        """Waits until it has what the leader has. Raises `Damaged` for a suspect one that will not."""
        ends = len(machine.exits)

        def is_there():
            if machine.suspect and len(machine.exits) > ends + 2:
                raise Damaged(machine.id)
            status = [self.status(index) for index in range(len(self.reload()["nodes"]))]
            own = status[self.index(machine)]
            return own and own["applied"] >= max(one["committed"] for one in status if one) - 100
        clusters.wait_recovered(f"node {machine.id} has caught up", within_s, is_there, 0.1)

    def without_disks(self, own=None):
        """Words before a command: what that begins has mounts of its own, and would keep the disks of others in use."""
        if self.networks_only:
            return []
        others = " ".join(str(machine.dir) for machine in list(self.machines.values()) if machine is not own)
        return ["unshare", "--mount", "sh", "-c", f'for disk in {others}; do umount --lazy $disk 2> /dev/null; done; exec "$@"', "sh"]

    def free_address(self, number):
        """After so many nodes, those of the first are free again."""
        taken = {machine.address for machine in self.machines.values()}
        hosts = (f"{self.subnet}.{(number + more - 1) % HOSTS + 1}" for more in range(HOSTS))
        return next(address for address in hosts if address not in taken)

    def replace(self, old):
        """A new node takes the place of `old`, whose disk goes. Gives its id."""
        gone = self.machines[old]
        gone.hold()
        gone.kill_all()
        new = self.add(max(self.machines) + 1)
        new.configure([])
        new.start()
        body = {"old": old, "new": new.id, "peer_address": f"{new.address}:{PEER}", "http_address": f"{new.address}:{HTTP}"}
        deadline, why = time.monotonic() + 60, None
        while not self.members().get(new.id, {}).get("voter"):
            if time.monotonic() > deadline:
                raise clusters.NotRecovered(f"node {new.id} does not take the place of {old}: {why}")
            try:
                self.manage("POST", "/v1/cluster/replace", body, 10)
            except clusters.Failed as failure:
                why = failure
        del self.machines[old]
        gone.remove()
        self.reload()
        self.write()
        return new.id

    def mend(self):
        """Waits until every node is well. One whose disk is suspect and that does not become so is replaced."""
        for machine in list(self.machines.values()):
            try:
                self.serves(machine, 20 if machine.suspect else 60)
            except clusters.Failed:
                if not machine.suspect:
                    raise
                self.replace(machine.id)

    def stop(self):
        self.stopping.set()
        if self.keeper.is_alive():
            self.keeper.join(5)
        for machine in self.machines.values():
            machine.hold()
            if machine.process:
                machine.process.send_signal(signal.SIGCONT)
                machine.process.terminate()
        deadline = time.monotonic() + clusters.STOP_S
        while any(machine.pid for machine in self.machines.values()) and time.monotonic() < deadline:
            time.sleep(0.05)
        for machine in self.machines.values():
            machine.end()
        if hasattr(self, "switch"):
            subprocess.run(["ip", "link", "delete", self.uplink], capture_output=True)
            subprocess.run(["ip", "netns", "delete", self.switch], capture_output=True)
            for controller in CONTROLLERS:
                with contextlib.suppress(OSError):
                    (GROUPS / controller / self.name).rmdir()
        return 0

"""Too little of something: memory, open files, processors. And clients that take what there is and give nothing."""

import contextlib
import os
import pathlib
import resource
import socket
import time

import lab as labs
from faults import Fault, NotShown, wait


class Group(Fault):
    """A limit of a node's control group."""

    controller = ""

    @classmethod
    def lacking(cls):
        return [] if (labs.GROUPS / cls.controller).is_dir() else [f"controller {cls.controller} of control groups, version 1"]

    def file(self, name):
        return self.machine.group(self.controller) / name


class NoMemory(Group):
    """Hardly more than it has: where it needs some, the kernel ends it."""

    name, controller, seconds = "out-of-memory", "memory", (0.5, 2.0)

    def begin(self):
        self.machine = self.chance.choice([self.leader, self.follower])()
        ends = len(self.machine.exits)
        # What it has cannot be taken from it.
        used = int(self.file("memory.usage_in_bytes").read_text())
        self.file("memory.failcnt").write_text("0")
        try:
            self.file("memory.limit_in_bytes").write_text(str(used + (256 << 10)))
        except OSError as error:
            raise NotShown(f"it has taken more meanwhile: {error}") from error
        self.died = wait(5, lambda: len(self.machine.exits) > ends)

    def end(self):
        self.failures = int(self.file("memory.failcnt").read_text())
        self.file("memory.limit_in_bytes").write_text("-1")

    def shown(self):
        if not self.died and not self.failures:
            raise NotShown("it had all that it wanted")
        return f"{self.failures} times there was no memory{'; it was ended' if self.died else ''}"


class NoProcessor(Group):
    """One twentieth of a processor."""

    name, controller, seconds = "no-processor", "cpu", (2.0, 6.0)

    def throttled(self):
        lines = self.file("cpu.stat").read_text().splitlines()
        return int(next(line.split()[1] for line in lines if line.startswith("nr_throttled")))

    def begin(self):
        self.machine = self.chance.choice([self.leader, self.follower])()
        self.deposes = False
        self.before = self.throttled()
        self.file("cpu.cfs_quota_us").write_text("5000")

    def end(self):
        self.held = self.throttled() - self.before
        self.file("cpu.cfs_quota_us").write_text("-1")

    def shown(self):
        if not self.held:
            raise NotShown("it needed no more than it got")
        return f"held back in {self.held} periods"


class NoFiles(Fault):
    """No further connection and no further file."""

    name, seconds = "no-descriptors", (1.0, 4.0)

    def begin(self):
        self.machine = self.chance.choice([self.leader, self.follower])()
        self.deposes = False
        if not wait(5, lambda: self.machine.metric("raft_term")):
            raise NotShown(f"node {self.machine.id} does not answer")
        self.pid, self.clients = self.machine.pid, []
        self.limits = resource.prlimit(self.pid, resource.RLIMIT_NOFILE)
        folder = pathlib.Path(f"/proc/{self.pid}/fd")
        count = max(int(file.name) for file in folder.iterdir()) + 1
        resource.prlimit(self.pid, resource.RLIMIT_NOFILE, (count, self.limits[1]))
        # What takes the last ones.
        with contextlib.suppress(OSError):
            for _ in range(64):
                self.clients.append(socket.create_connection((self.machine.address, labs.HTTP), 2))
        # One that needs a file for its state prefers to end.
        self.full = wait(2, lambda: not folder.exists() or len(os.listdir(folder)) >= count - 1)

    def end(self):
        for client in self.clients:
            client.close()
        try:
            resource.prlimit(self.pid, resource.RLIMIT_NOFILE, self.limits)
        except ProcessLookupError:
            self.full = True

    def shown(self):
        if not self.full:
            raise NotShown("it had files left")
        return "it had as many files open as it may"


class SlowClients(Fault):
    """A thousand who begin a request and never end it."""

    name, seconds, count = "slow-clients", (2.0, 6.0), 1000

    def begin(self):
        self.every()
        self.deposes, self.clients = False, []
        heads = [b"", b"POST /3/projects/", b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9999\r\n\r\n{"]
        deadline, handshakes_end = time.monotonic() + 10, time.monotonic() + 2
        for number in range(self.count):
            if time.monotonic() > deadline:
                break
            machine = self.lab.machines[self.nodes[number % len(self.nodes)]]
            try:
                client = socket.create_connection((machine.address, labs.HTTP), 2)
                head = heads[number % len(heads)]
                # Handshakes are slow, so later clients stall in a TLS record instead of a request.
                if self.lab.tls and head and time.monotonic() < handshakes_end:
                    client = labs.clusters.TRUST.wrap_socket(client, server_hostname=machine.address)
                elif self.lab.tls and head:
                    head = b"\x16\x03\x01\x02\x00"
                client.sendall(head)
            except OSError:
                continue
            self.clients.append(client)

    def end(self):
        for client in self.clients:
            client.close()

    def shown(self):
        if len(self.clients) < self.count // 2:
            raise NotShown(f"only {len(self.clients)} were let in")
        return f"{len(self.clients)} connections stood open"

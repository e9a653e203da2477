"""Seeded random commands get the same replies from Bessemer and from beanstalkd.

`BEANSTALKD_SEEDS` sets the number of seeds, or a range `FIRST:END`. Nothing depends on timing:
every delay, pause and time to run is a distinct multiple of `TICK_S`, which no run reaches.

The comparison allows only the differences that docs/migrate/beanstalkd.md lists:
- Job ids are mapped.
- `list-tubes` is compared as a set.
- A queue outlives its last job, so one connection keeps the tubes that get jobs in existence.
- The keys of `stats` that describe the process are compared by name only.
"""

import contextlib
import os
import random
import shutil
import subprocess
import unittest

import pytest

from beanstalkd_support import BeanstalkdTest, Connection
from testkit import die_with_parent, free_ports, wait_until

STEPS = 400
TICK_S = 10_000
TUBES = ["default", "mail", "A9+/;.$_()-"]
# These never get a job or a pause, so they exist only while a connection names them.
TRANSIENT_TUBES = ["seen", "t" * 200]
PRIORITIES = [0, 1, 1023, 1024, 1024, 65536, 2**31, 2**32 - 1]
ELAPSING_KEYS = {"age", "time-left", "pause-time-left"}
PROCESS_KEYS = {"pid", "version", "rusage-utime", "rusage-stime", "uptime", "binlog-max-size"}
PROCESS_KEYS |= {"id", "hostname", "os", "platform"}
MALFORMED = [
    *["", "put", "PUT 0 0 1 1", "nothing", "use", "delete", "peek-next", "x" * 222, "x" * 500],
    *["put 1 2 3", "put -1 0 1 1", "put 4294967296 0 1 1", "put 0 0 1 +1", "use -a", "use a b"],
    *["use a\nb", "use a:b", "watch " + "t" * 201, "delete x", "delete 1 ", "release 1 1"],
    *["bury 1", "kick x", "peek 18446744073709551616", "peek-ready x", "reserve 0", "stats x"],
    *["stats-job", "stats-tube", "list-tubes ", "reserve-job", "touch -1"],
]
COMMANDS = {
    "put": 22,
    "reserve": 16,
    "change_own": 22,
    "change_any": 12,
    "kick": 4,
    "peek": 6,
    "tubes": 12,
    "pause": 3,
    "stats": 14,
    "malformed": 4,
    "reconnect": 2,
}


def seeds():
    bounds = os.environ.get("BEANSTALKD_SEEDS", "4").split(":")
    return range(*map(int, bounds))


class Client:
    """A connection to each server. Jobs are known by beanstalkd's ids."""

    def __init__(self, name, theirs, ours):
        self.name, self.theirs, self.ours = name, theirs, ours
        self.used = "default"
        self.jobs = []


class Run:
    def __init__(self, test, seed, address):
        self.test, self.address, self.random = test, address, random.Random(seed)
        self.ticks = iter(self.random.sample(range(1, 100_000), 3 * STEPS))
        self.our_ids, self.their_ids, self.history = {}, {}, []
        self.keeper = self.connect("keeper")
        for tube in TUBES:
            self.call(self.keeper, f"watch {tube}")
            self.use(self.keeper, tube)
            self.put(self.keeper)
        self.clients = [self.connect(name) for name in "abc"]

    def connect(self, name):
        def attempt():
            with contextlib.suppress(ConnectionRefusedError):
                return Connection(self.address)

        theirs = self.test.enterContext(wait_until("beanstalkd listens", 10, attempt))
        client = Client(name, theirs, self.test.connect())
        self.call(client, "list-tube-used")
        return client

    def send(self, client, line, job=None, body=None):
        self.history.append(f"{client.name}: {line.format(job=job)[:80]!r}")
        client.theirs.send(line.format(job=job), body)
        client.ours.send(line.format(job=self.our_ids.get(job, 2**49)), body)

    def call(self, client, line, job=None, body=None):
        self.send(client, line, job, body)
        return self.compare(client, line)

    def compare(self, client, line):
        (their_line, their_body), (our_line, our_body) = client.theirs.read(), client.ours.read()
        theirs, ours = their_line.split(" "), our_line.split(" ")
        self.history[-1] += f" -> {their_line[:80]}"
        if theirs[0] == ours[0] == "INSERTED":
            self.test.assertGreater(int(ours[1]), max(self.their_ids, default=0))
            self.our_ids[int(theirs[1])] = int(ours[1])
            self.their_ids[int(ours[1])] = int(theirs[1])
        if ours[0] in ("INSERTED", "RESERVED", "FOUND"):
            ours[1] = str(self.their_ids.get(int(ours[1])))
        if theirs[0] == ours[0] == "OK":
            theirs, their_body = self.document(line, their_body, lambda job: job), None
            ours, our_body = self.document(line, our_body, self.their_ids.get), None
        recent = "\n".join(["", *self.history[-30:]])
        self.test.assertEqual((ours, our_body), (theirs, their_body), recent)
        if theirs[0] == "RESERVED":
            client.jobs.append(int(theirs[1]))
        return theirs

    def document(self, line, body, map_id):
        items = body.decode("ascii").split("\n")
        if line == "list-tubes":
            return sorted(items)
        for index, (key, _, value) in enumerate(item.partition(": ") for item in list(items)):
            if key in ELAPSING_KEYS:
                items[index] = f"{key}: {round(int(value) / TICK_S)}"
            elif line == "stats" and key in PROCESS_KEYS:
                items[index] = key
            elif key == "id":
                items[index] = f"id: {map_id(int(value))}"
        return items

    def seconds(self, chance=1.0):
        return next(self.ticks) * TICK_S if self.random.random() < chance else 0

    def any_job(self):
        return self.random.choice([*list(self.our_ids)[-12:], 2**49])

    def put(self, client, may_wait=True):
        if client.used not in TUBES:
            self.use(client, self.random.choice(TUBES))
        body = self.random.choice([b"", b"\r\n", b"delete 1\r\n", b"\xff\0"])
        body += self.random.randbytes(self.random.choice([0, 0, 9, 200, 5000]))
        priority, delay = self.random.choice(PRIORITIES), self.seconds(0.25 * may_wait)
        self.call(client, f"put {priority} {delay} {self.seconds()} {len(body)}", body=body)

    def use(self, client, tube):
        client.used = tube
        self.call(client, f"use {tube}")

    def reserve(self, client):
        if self.call(client, "reserve-with-timeout 0") != ["TIMED_OUT"]:
            return
        watched = self.call(client, "list-tubes-watched")
        tubes = [tube for tube in TUBES if f"- {tube}" in watched]
        tube = self.random.choice(tubes) if tubes else None
        if tube and "pause: 0" in self.call(client, f"stats-tube {tube}"):
            # Nothing else is ready, so a waiting reserve gets the next job.
            self.use(self.keeper, tube)
            self.send(client, "reserve")
            self.put(self.keeper, may_wait=False)
            self.compare(client, "reserve")

    def change(self, client, job):
        priority, delay = self.random.choice(PRIORITIES), self.seconds(0.4)
        lines = ["delete {job}", "touch {job}", f"bury {{job}} {priority}"]
        self.call(client, self.random.choice([*lines, f"release {{job}} {priority} {delay}"]), job)

    def change_own(self, client):
        if not client.jobs:
            return self.reserve(client)
        job = self.random.choice(client.jobs)
        self.change(client, job)
        if self.random.random() < 0.8:
            client.jobs.remove(job)
        return self.call(client, "stats-job {job}", job)

    def change_any(self, client):
        line = self.random.choice([None, "delete {job}", "reserve-job {job}", "kick-job {job}"])
        if line is None:
            return self.change(client, self.any_job())
        return self.call(client, line, self.any_job())

    def kick(self, client):
        self.call(client, f"kick {self.random.choice([0, 1, 2, 2**32 - 1])}")

    def peek(self, client):
        line = self.random.choice(["peek {job}", "peek-ready", "peek-delayed", "peek-buried"])
        self.call(client, line, self.any_job())

    def tubes(self, client):
        tube = self.random.choice(2 * TUBES + TRANSIENT_TUBES)
        lines = [f"watch {tube}", f"watch {tube}", f"ignore {tube}", "list-tubes"]
        line = self.random.choice([None, None, *lines, "list-tubes-watched", "list-tube-used"])
        return self.use(client, tube) if line is None else self.call(client, line)

    def pause(self, client):
        tube = self.random.choice([*TUBES, "missing"])
        self.call(client, f"pause-tube {tube} {self.seconds(0.4)}")

    def stats(self, client):
        tube = self.random.choice(TUBES + TRANSIENT_TUBES)
        line = self.random.choice(["stats", "stats-job {job}", f"stats-tube {tube}"])
        self.call(client, line, self.any_job())

    def malformed(self, client):
        choice = self.random.random()
        if choice < 0.1:
            self.call(client, "put 0 0 1 65536", body=b"x" * 65536)
        elif choice < 0.2:
            for connection in (client.theirs, client.ours):
                connection.socket.sendall(b"put 0 0 1 2\r\nabcd")
            self.compare(client, "put")
        else:
            self.call(client, self.random.choice(MALFORMED))

    def reconnect(self, client):
        self.test.assertEqual((client.theirs.finish(), client.ours.finish()), (b"", b""))
        self.clients[self.clients.index(client)] = self.connect(client.name)

    def run(self):
        for name in self.random.choices(list(COMMANDS), list(COMMANDS.values()), k=STEPS):
            getattr(self, name)(self.random.choice(self.clients))
        for job in self.our_ids:
            self.call(self.keeper, "stats-job {job}", job)
        self.call(self.keeper, "stats")


@unittest.skipUnless(shutil.which("beanstalkd"), "beanstalkd is not installed")
class Differential(BeanstalkdTest):
    maxDiff = None

    @pytest.mark.nightly("long-operations")
    def test_random_commands_get_the_replies_of_beanstalkd(self):
        for seed in seeds():
            with self.subTest(seed=seed):
                self.use_project(f"seed-{seed}")
                Run(self, seed, self.start_beanstalkd()).run()
            self.doCleanups()

    def start_beanstalkd(self):
        port = free_ports(1)
        command = ["beanstalkd", "-l", "127.0.0.1", "-p", str(port)]
        process = subprocess.Popen(command, preexec_fn=die_with_parent)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return f"127.0.0.1:{port}"

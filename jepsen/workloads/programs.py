"""Programs that are clients: each is ended after a while, at any moment, and the next one begins with the nodes that there are
then. What they say is written down, and that is all that their rules look at."""

import json
import pathlib
import subprocess
import sys
import tempfile
import threading
import time
from importlib import util

from clients import clusters
from workloads import Workload

# A library may wait for ever for a node that is gone: then its program is ended sooner.
SILENT_S = 12
SETTLE_S = 90
OLD_CLIENT = pathlib.Path(__file__).resolve().parent.parent / "old_client.py"


class Program:
    """What it writes is handed to `hear`, line by line."""

    def __init__(self, command, env, hear):
        self.complaints = tempfile.TemporaryFile("w+")
        self.process = subprocess.Popen(command, env=env, text=True, bufsize=1, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=self.complaints, preexec_fn=clusters.die_with_parent)
        self.hear, self.heard_at, self.failure = hear, time.monotonic(), None
        self.thread = threading.Thread(target=self.listen, daemon=True)
        self.thread.start()

    def listen(self):
        try:
            for line in self.process.stdout:
                self.heard_at = time.monotonic()
                # The last line of one that was killed may be a part of one.
                if line.endswith("\n"):
                    self.hear(json.loads(line))
        except Exception as error:  # told by `end`: nobody looks at this thread
            self.failure = error

    def wait(self, seconds):
        """Until it has ended, has said nothing for long, or this time is over."""
        until = time.monotonic() + seconds
        while self.process.poll() is None and time.monotonic() < min(until, self.heard_at + SILENT_S):
            time.sleep(0.05)

    def end(self):
        """Gives what it has complained of."""
        self.process.kill()
        self.process.wait(10)
        self.thread.join(10)
        if self.failure:
            raise self.failure
        with self.complaints:
            self.complaints.seek(0)
            return self.complaints.read()


class Programs(Workload):
    """Messages whose bodies are numbers; `posted` has their ids as far as they are known."""

    queue = ""

    def set_up(self):
        self.sure("PUT", f"{self.project}/queues/{self.queue}", {"message_timeout_ms": 5000})
        self.sessions = 0

    def end(self, program):
        complaints = program.end()
        if " panicked at " in complaints:
            self.lab.wrongs.append(f"a client has panicked: {complaints[-2000:]}")

    def left(self):
        return self.sure("GET", f"{self.project}/queues/{self.queue}").body["size"]

    def drain(self, once):
        """Has programs work until nothing is left."""
        deadline = time.monotonic() + SETTLE_S
        while self.left() and time.monotonic() < deadline:
            once()
        self.note(what="end", left=self.left())

    @staticmethod
    def judge(lines):
        """Nothing that was posted is lost, or there twice, or comes from nowhere, or again once it was acknowledged."""
        tried, known, got, acked, violations = set(), {}, {}, set(), []
        for line in lines:
            what, body = line["what"], line.get("body")
            if what == "trying":
                tried.update(line["bodies"])
            elif what == "posted":
                known[body] = line["id"]
            elif what == "acked":
                acked.add(line["id"])
            elif what == "got":
                got.setdefault(body, set()).add(line["id"])
                violations += [f"{body} came again after it was acknowledged"] if line["id"] in acked else []
                violations += [f"{body} came, and nobody has posted it"] if body not in tried else []
        ends = [line for line in lines if line["what"] == "end"]
        violations += [f"{end['left']} messages stay" for end in ends if end["left"]]
        violations += [f"{body} was posted as {number}, and never came" for body, number in known.items()
                       if ends and number not in got.get(body, ())]
        return violations, known, got, len(known) if ends else 0


class Streams(Programs):
    """`bessemer queue feed` and `follow`, which use the streams of gRPC and send again what they must under one key."""

    name, queue = "streams", "streamed"

    def clients(self):
        return [self.feed, self.follow]

    def program(self, hear, *words):
        self.lab.reload()
        self.lab.write()
        return Program([self.lab.binary, "queue", *words, self.queue, "--json"], self.env(), hear)

    def feed(self):
        self.sessions += 1
        bodies = [f"{self.sessions}-{number}" for number in range(self.chance.randint(20, 300))]
        self.note(what="trying", bodies=bodies)
        answers = iter(bodies)

        def hear(line):
            body = next(answers)
            if "id" in line:
                self.note(what="posted", body=body, id=line["id"])

        program = self.program(hear, "feed")
        try:
            for body in bodies:
                program.process.stdin.write(f"{body}\n")
                time.sleep(self.chance.uniform(0, 0.02))
            program.process.stdin.close()
            program.wait(60)
        except BrokenPipeError:
            pass  # It had no node to speak to.
        self.end(program)
        time.sleep(self.chance.uniform(0, 2))

    def follow(self, seconds=0):
        program = self.program(lambda line: self.note(what="got", body=line["body"], id=line["id"]), "follow")
        program.wait(seconds or self.chance.uniform(2, 12))
        self.end(program)

    def settle(self):
        self.drain(lambda: self.follow(6))

    @staticmethod
    def check(history):
        violations, _, got, count = Programs.judge(history.of(Streams.name))
        violations += [f"{body} is there as {sorted(ids)}" for body, ids in got.items() if len(ids) > 1]
        return violations, count


class OldClient(Programs):
    """The client library of IronMQ as it is: it knows neither other nodes nor keys, and no end of its patience."""

    name, queue = "old-client", "old"

    @classmethod
    def lacking(cls):
        return [] if util.find_spec("iron_mq") else ["iron-mq for Python"]

    def clients(self):
        return [self.work]

    def work(self, seconds=0):
        self.sessions += 1
        url = self.chance.choice(self.lab.urls)
        words = [url, self.lab.info["project_id"], self.lab.info["token"], self.queue, "drain" if seconds else str(self.sessions)]
        program = Program([sys.executable, OLD_CLIENT, *words], self.env(), lambda line: self.note(**line))
        program.wait(seconds or self.chance.uniform(3, 12))
        self.end(program)

    def settle(self):
        self.drain(lambda: self.work(6))

    @staticmethod
    def check(history):
        violations, *_, count = Programs.judge(history.of(OldClient.name))
        return violations, count

"""The beanstalkd protocol: no job is lost or invented, and each has one holder at a time and at
most one successful delete.

Consumers delete, release or bury a job, or drop the connection. Some first exceed its time to run.
A put has no idempotency key, so it is never repeated, and its body identifies the job.
"""

import collections
import contextlib
import functools
import itertools
import time
import urllib.parse
from collections.abc import Callable

from clients import clusters
from testkit.beanstalkd import PORT, Connection
from workloads import LEASE_EPSILON_S, LEASE_RATE, REQUEST_S, Workload

TUBE = "beans"
TTR_S = 3
STUCK_S = 30
CONSUMERS = 3
STEPS_PER_CONNECTION = 20
BACKLOG_MAX = 30
NOT_APPLIED = "OUT_OF_MEMORY"
# The command and its successful reply. That of a drop shows that the connection was still open.
ACTIONS = {
    "delete": ("delete {}", "DELETED"),
    "release": ("release {} 1024 0", "RELEASED"),
    "bury": ("bury {} 1024", "BURIED"),
    "drop": ("list-tube-used", "USING"),
}


class Beanstalkd(Workload):
    name = "beanstalkd"

    def set_up(self) -> None:
        self.numbers = itertools.count()
        self.actions = itertools.cycle(["bury", "delete", "release", "delete", "drop", "delete"])
        self.queue = f"{self.project}/queues/{TUBE}"
        self.sure("PUT", self.queue, {})

    def clients(self) -> list:
        return [self.produce] + [functools.partial(self.session, self.consume)] * CONSUMERS

    def size(self) -> int:
        return self.sure("GET", self.queue).body["size"]

    def produce(self) -> None:
        self.session(self.put, max(0, min(5, BACKLOG_MAX - self.size())))
        self.session(self.kick, 1)

    def session(
        self, step: Callable[[Connection], None], steps: int = STEPS_PER_CONNECTION
    ) -> None:
        """Logs in at any node, and repeats `step` unless the connection ends."""
        host = urllib.parse.urlsplit(self.chance.choice(self.lab.urls)).hostname
        tls, info = clusters.TRUST if self.lab.tls else None, self.lab.info
        with contextlib.suppress(OSError), Connection(f"{host}:{PORT}", tls) as connection:
            connection.socket.settimeout(REQUEST_S)
            if connection.log_in(info["token"], info["project_id"]) == "INSERTED 0":
                self.expect(connection.call(f"use {TUBE}"), "USING")
                self.expect(connection.call(f"watch {TUBE}"), "WATCHING")
                for _ in range(steps):
                    step(connection)
                    if self.stopping.is_set():
                        return
        time.sleep(0.1)

    def expect(self, reply: str, *words: str) -> list[str]:
        """The fields of a reply that starts with one of `words`. Any other ends the session."""
        fields = reply.split(" ")
        if fields[0] in words:
            return fields
        if reply not in ("", NOT_APPLIED):
            self.note(what="unexpected", reply=reply, expected=words)
        raise ConnectionAbortedError(reply)

    def put(self, connection: Connection) -> None:
        body, reply = f"job-{next(self.numbers)}", ""
        try:
            reply = connection.try_put(body.encode(), self.chance.choice([1, 1024]), ttr=TTR_S)
        finally:
            self.note(what="put", body=body, reply=reply)
        self.expect(reply, "INSERTED")
        self.stopping.wait(0.1)

    def kick(self, connection: Connection) -> None:
        if count := int(self.expect(connection.call("kick 100"), "KICKED")[1]):
            self.note(what="kicked", count=count)

    def consume(self, connection: Connection) -> None:
        t_inv = time.monotonic()
        connection.send("reserve-with-timeout 1")
        reply, body = connection.read()
        fields = self.expect(reply, "RESERVED", "TIMED_OUT", "DEADLINE_SOON")
        if body is None:
            return
        job = {"id": fields[1], "body": body.decode(), "t_inv": t_inv, "t_ok": time.monotonic()}
        self.stopping.wait(TTR_S + 0.5 if self.chance.random() < 0.02 else 0.05)
        action = "delete" if self.stopping.is_set() else next(self.actions)
        command, success = ACTIONS[action]
        t_action, reply = time.monotonic(), ""
        try:
            reply = connection.call(command.format(job["id"]))
        finally:
            times = {"t_action": t_action, "t_reply": time.monotonic()}
            self.note(what="held", action=action, reply=reply, **job, **times)
        self.expect(reply, success, "NOT_FOUND")
        if action == "drop":
            raise ConnectionAbortedError("dropped with a reserved job")

    def settle(self) -> None:
        smallest, progress_at = float("inf"), time.monotonic()
        while smallest and time.monotonic() < progress_at + STUCK_S:
            self.session(self.kick)
            self.session(self.consume)
            if (size := self.size()) < smallest:
                smallest, progress_at = size, time.monotonic()
        self.note(what="end", left=size)

    @staticmethod
    def check(history) -> tuple[list[str], int]:
        """An empty reply means that the outcome is unknown."""
        lines, holds = collections.defaultdict(list), collections.defaultdict(list)
        for line in history.of(Beanstalkd.name):
            lines[line["what"]].append(line)
        for hold in lines["held"]:
            holds[hold["body"]].append(hold)
        violations = [f"{one['reply']} instead of {one['expected']}" for one in lines["unexpected"]]
        violations += [f"{end['left']} jobs are left" for end in lines["end"] if end["left"]]
        puts = {put["body"]: put["reply"] for put in lines["put"] if put["reply"] != NOT_APPLIED}
        is_drained = any(end["left"] == 0 for end in lines["end"])
        if lines["end"]:  # Otherwise a put may still have been in flight, and is not recorded.
            violations += [f"{body} was never put" for body in holds if body not in puts]
        for body, reply in puts.items():
            violations += [f"{body} {text}" for text in check_job(reply, holds[body], is_drained)]
        replies = {hold["reply"].split(" ")[0] for hold in lines["held"]}
        has_all = lines["kicked"] and all(success in replies for _, success in ACTIONS.values())
        return violations, len(lines["held"]) if lines["end"] and has_all else 0


def held_until(hold: dict) -> float:
    """The earliest end of a reservation. A node that closes a connection releases its jobs."""
    expiry = hold["t_inv"] + TTR_S * LEASE_RATE - LEASE_EPSILON_S
    return min(hold["t_action"], expiry) if hold["reply"] else hold["t_inv"]


def check_job(put_reply: str, holds: list[dict], is_drained: bool) -> list[str]:
    ids = {hold["id"] for hold in holds} | set(put_reply.split()[1:])
    deleted_at = [hold["t_reply"] for hold in holds if hold["reply"] == "DELETED"]
    may_be_deleted = deleted_at or any(h["action"] == "delete" and not h["reply"] for h in holds)
    broken = {
        f"has the ids {sorted(ids)}": len(ids) > 1,
        "is lost": is_drained and ids and not may_be_deleted,
        f"was deleted {len(deleted_at)} times": len(deleted_at) > 1,
        "was reserved after its delete": any(h["t_inv"] > at for h in holds for at in deleted_at),
        "had two holders": any(
            first["t_ok"] < held_until(second) and second["t_ok"] < held_until(first)
            for first, second in itertools.combinations(holds, 2)
        ),
    }
    return [text for text, is_broken in broken.items() if is_broken]

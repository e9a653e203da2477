"""Members that come and go, and leadership that is handed on and on."""

import concurrent.futures
import contextlib
import time

from clients import clusters
from faults import Fault, NotShown, wait
from faults.network import FollowerAlone

# Posted and cleared again and again, so that logs grow.
BALLAST = {"messages": [{"body": "x" * 60_000}] * 4}
OUTRUN_WITHIN_S = 120
# Entries that a new node applies behind its snapshot: each run would else be slower the longer it is.
REPLAYED_MAX = 15_000


def outrun(lab, behind, index):
    """Fills the logs of all but the machine `behind` until they have nothing up to `index` any more."""
    others = [machine for machine in lab.machines.values() if machine is not behind]

    def send(method, body):
        with contextlib.suppress(clusters.Unsent, clusters.Unknown):
            lab.ask(lab.index(others[0]), method, "/ballast/messages", body)

    def is_purged():
        if all(machine.metric("purged_index") > index for machine in others):
            return True
        # Concurrently: beside all workloads, a commit can take a second.
        with concurrent.futures.ThreadPoolExecutor(8) as threads:
            list(threads.map(send, ["POST"] * 16, [BALLAST] * 16))
        send("DELETE", {})
        return False

    clusters.wait_until(f"logs begin after {index}", OUTRUN_WITHIN_S, is_purged)


def installed(machine):
    """What it says of a snapshot that it has got."""
    if not wait(10, lambda: machine.metric("snapshots_installed_total")):
        raise NotShown(f"node {machine.id} has installed no snapshot")
    return f"it has installed a snapshot up to {machine.metric('snapshot_index'):.0f}"


class NewMember(Fault):
    """A follower is given up, and a new node takes its place: by a snapshot, since the log's beginning is gone."""

    name, alone, seconds = "new-member", True, (0.0, 0.2)

    def begin(self):
        old = self.follower()
        outrun(self.lab, old, max(0, old.metric("applied_index") - REPLAYED_MAX))
        self.new = self.lab.replace(old.id)

    def shown(self):
        members = self.lab.members()
        if not members.get(self.new, {}).get("voter"):
            raise NotShown(f"node {self.new} does not vote: {members}")
        return f"node {self.new} votes in the place of {self.nodes[0]}; {installed(self.lab.machines[self.new])}"


class LeftBehind(FollowerAlone):
    """While a follower is cut off, the others take snapshots and purge what it lacks. Half of the time it is killed soon
    after it is heard again, when one may be on its way."""

    name, alone, seconds = "snapshot-while-cut", True, (0.0, 0.2)

    def begin(self):
        super().begin()
        self.machine = self.lab.machines[self.nodes[0]]
        self.had = max(machine.metric("applied_index") for machine in self.lab.machines.values())
        outrun(self.lab, self.machine, self.had + 100)

    def end(self):
        super().end()
        if self.chance.random() < 0.5:
            time.sleep(self.chance.uniform(0, 0.6))
            self.machine.kill()
        self.lab.serves(self.machine)

    def shown(self):
        if not wait(10, lambda: self.machine.metric("snapshot_index") > self.had):
            raise NotShown(f"it has no snapshot beyond {self.had:.0f}")
        return f"{super().shown()}; nobody has the log after {self.had:.0f}, and it has a snapshot of that"


class Transfers(Fault):
    """Leadership is handed on ten times."""

    name, seconds, single = "leader-transfers", (0.0, 0.5), True

    def begin(self):
        self.every()
        self.terms = {self.term()}
        for _ in range(10):
            leader = self.lab.wait_leader(30)
            others = [one for one in sorted(self.lab.machines) if one != leader]
            try:
                self.lab.manage("POST", "/v1/cluster/transfer", {"node": self.chance.choice(others)}, 5)
            except clusters.Failed:
                # One that was behind cannot lead.
                continue
            self.terms.add(self.term())

    def term(self):
        self.lab.wait_leader(30)
        return max(status["term"] for status in map(self.lab.status, range(len(self.lab.urls))) if status)

    def shown(self):
        if len(self.terms) < 3:
            raise NotShown(f"there were the terms {self.terms} alone")
        return f"terms {min(self.terms)} to {max(self.terms)}"

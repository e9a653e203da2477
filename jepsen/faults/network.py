"""Packets that do not arrive: the kernel of whoever should get them drops and counts them."""

import itertools
import json
import time

import lab as labs
from faults import Fault, NotShown

numbers = itertools.count()


class Cut(Fault):
    """`ways` gives what is dropped: pairs of who sends and who does not get it."""

    seconds = (1.5, 7.0)
    # What of it; all, where this is empty.
    only = ""
    hook = "input"

    def ways(self):
        raise NotImplementedError

    def begin(self):
        self.table, self.closed, self.packets = f"cut{next(numbers)}", [], 0
        by_receiver = {}
        for sender, receiver in self.ways():
            by_receiver.setdefault(receiver, []).append(sender.address)
        for receiver, senders in by_receiver.items():
            rules = "".join(f"ip saddr {sender} {self.only} counter drop\n" for sender in senders)
            chain = f"chain in {{\ntype filter hook {self.hook} priority 0\n{rules}}}\n"
            receiver.run("nft", "-f", "-", input=f"table inet {self.table} {{\n{chain}}}\n")
            self.closed.append(receiver)

    def end(self):
        for receiver in self.closed:
            told = json.loads(receiver.run("nft", "-j", "list", "table", "inet", self.table))
            expressions = itertools.chain(*(one["rule"]["expr"] for one in told["nftables"] if "rule" in one))
            self.packets += sum(one["counter"]["packets"] for one in expressions if "counter" in one)
            receiver.run("nft", "delete", "table", "inet", self.table)

    def shown(self):
        if not self.packets:
            raise NotShown("no packet was dropped")
        return f"{self.packets} packets were dropped"

    def others(self, machine):
        return [other for other in self.lab.machines.values() if other is not machine]


def both(one, others):
    return [way for other in others for way in ((one, other), (other, one))]


class LeaderAlone(Cut):
    """Clients still reach it."""

    name = "leader-alone"

    def ways(self):
        leader = self.leader()
        return both(leader, self.others(leader))


class FollowerAlone(Cut):
    name = "follower-alone"

    def ways(self):
        follower = self.follower()
        return both(follower, self.others(follower))


class LeaderDeaf(Cut):
    """It is heard, and hears nobody."""

    name = "leader-deaf"

    def ways(self):
        leader = self.leader()
        return [(other, leader) for other in self.others(leader)]


class LeaderMute(Cut):
    """It hears all, and nobody hears it."""

    name = "leader-mute"

    def ways(self):
        leader = self.leader()
        return [(leader, other) for other in self.others(leader)]


class Bridge(Cut):
    """Two nodes do not hear each other; the others hear both."""

    name = "bridge"

    def ways(self):
        leader = self.leader()
        self.deposes = False
        other = self.chance.choice(self.others(leader))
        self.nodes.append(other.id)
        return both(leader, [other])


class Ring(Cut):
    """Each of five nodes hears its two neighbors alone: every one a majority, and each another one."""

    name, nodes_min = "ring", 5

    def ways(self):
        machines = self.every()
        count = len(machines)
        return [(one, other) for i, one in enumerate(machines) for j, other in enumerate(machines)
                if (i - j) % count not in (0, 1, count - 1)]


class Halves(Cut):
    """The leader has company, and no majority."""

    name, nodes_min = "halves", 5

    def ways(self):
        few = self.take(*(machine.id for machine in self.majority()[:-1]))
        many = [machine for machine in self.lab.machines.values() if machine not in few]
        return [way for machine in few for way in both(machine, many)]


class PeersOnly(Cut):
    """What nodes say to each other is lost; whatever else they share goes on."""

    name, only = "peers-only", f"tcp dport {labs.PEER}"

    def ways(self):
        leader = self.leader()
        return both(leader, self.others(leader))


class Loss(Cut):
    """One packet in ten, everywhere."""

    name, only, seconds = "loss", "numgen random mod 100 < 10", (3.0, 8.0)

    def ways(self):
        return itertools.permutations(self.every(), 2)

    def begin(self):
        super().begin()
        self.deposes = False


class Unanswered(Cut):
    """What one node answers its clients does not leave it; it does all that they ask for. No kind by itself."""

    only, hook = f"tcp sport {labs.HTTP} tcp flags psh", "output"

    def ways(self):
        self.machine = self.leader()
        return [(self.machine, self.machine)]


class Flapping(Fault):
    """The leader is cut off and heard again, some times within a few seconds."""

    name, seconds = "flapping", (0.0, 0.0)

    def begin(self):
        self.cuts = []
        for _ in range(self.chance.randint(4, 8)):
            cut = LeaderAlone(self.lab, self.chance)
            try:
                cut.begin()
                time.sleep(self.chance.uniform(0.2, 1.0))
            finally:
                cut.end()
            self.cuts.append(cut)
            self.nodes = sorted({*self.nodes, *cut.nodes})
            time.sleep(self.chance.uniform(0.1, 0.6))

    def shown(self):
        packets = [cut.packets for cut in self.cuts]
        if not any(packets):
            raise NotShown("no packet was dropped")
        return f"{len(packets)} cuts dropped {sum(packets)} packets"

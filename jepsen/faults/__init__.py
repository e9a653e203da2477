"""What can go wrong with a `lab.Lab`: a class for each kind, an object for each time that it happens.

A fault begins, lasts, and ends; then it shows that it was there, by what the kernel, a file or a peer says. One that does
not show makes the run prove nothing. `ALL` has every kind by its name.
"""

import shutil
import time

from clients import clusters


class NotShown(clusters.Failed):
    """It left no trace: nothing was tried."""


class Fault:
    """`seconds`: how long it lasts, from and to. `single`: there is no other beside it. `alone`: it destroys what a node
    has, so all others must be well, too. `workload`: that whose things it meets, if any. `nodes_min`: with fewer it is
    nothing, or another kind. `weight`: how often it comes, beside others. `stops`: it ends or stops nodes, and another
    such would find none that runs."""

    name, needs, seconds, single, alone = "", (), (1.0, 5.0), False, False
    workload, nodes_min, weight, stops = "", 3, 1, False

    def __init__(self, lab, chance):
        self.lab, self.chance = lab, chance
        # Ids of the nodes that it meets; and whether it takes the leader away.
        self.nodes, self.deposes = [], False

    @classmethod
    def lacking(cls):
        """Programs that this machine has not got."""
        return [program for program in cls.needs if not shutil.which(program)]

    @classmethod
    def goes_with(cls, other):
        """Whether both may be there at once. What meets a workload's things meets nothing of the nodes'."""
        if cls.workload or other.workload:
            return cls.workload != other.workload
        # Two of one cable or one clock would undo each other.
        if cls.__module__ == other.__module__ and cls.__module__ in ("faults.wire", "faults.clock"):
            return False
        return not (cls.stops and other.stops) and not (cls.single or cls.alone or other.single or other.alone)

    def begin(self):
        raise NotImplementedError

    def end(self):
        """Takes it away. Called once, after `begin`."""

    def shown(self):
        """How it is known that it happened; raises `NotShown`. Called after `end`."""
        raise NotImplementedError

    # ---- whom it meets ------------------------------------------------------------------------

    def take(self, *ids):
        self.nodes = list(ids)
        return [self.lab.machines[one] for one in ids]

    def leader(self):
        """The leader's machine, which it takes away."""
        self.deposes = True
        return self.take(self.leading())[0]

    def leading(self):
        """Who leads; anybody, where a fault beside this one lets nobody lead."""
        wait(3, self.lab.leader)
        return self.lab.leader() or self.chance.choice(sorted(self.lab.machines))

    def follower(self):
        leader = self.leading()
        return self.take(self.chance.choice([one for one in sorted(self.lab.machines) if one != leader]))[0]

    def majority(self):
        """The leader and as many others as make it one."""
        leader = self.leading()
        others = [one for one in sorted(self.lab.machines) if one != leader]
        self.deposes = True
        return self.take(leader, *self.chance.sample(others, len(self.lab.machines) // 2))

    def every(self):
        self.deposes = True
        return self.take(*sorted(self.lab.machines))


def wait(seconds, holds):
    """Whether it holds within so many seconds."""
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True


def kinds():
    """Every kind by its name, in the order of their files."""
    from faults import clock, damage, disk, engine, members, network, process, resources, wire  # noqa: PLC0415

    found = {}
    for module in (process, network, wire, clock, disk, damage, resources, members, engine):
        for kind in vars(module).values():
            if isinstance(kind, type) and issubclass(kind, Fault) and kind.name and kind.__module__ == module.__name__:
                found[kind.name] = kind
    return found

"""Processes that are killed, stand still, crash at a bad moment, or are started again one after the other."""

import os
import signal
import subprocess
import time

import harness
from clients import clusters
from faults import Fault, NotShown, wait
from faults.network import Unanswered

CLEAN_END_S = 20
# Where a crash hurts: while something is made durable, given its name, or cut.
POINTS = ("fdatasync", "fsync", "rename", "unlink", "ftruncate", "pwrite64")


class Killed(Fault):
    """kill -9, as close together as can be."""

    seconds, weight, stops = (0.3, 2.0), 3, True

    def victims(self):
        raise NotImplementedError

    def begin(self):
        self.machines = self.victims()
        self.killed = {}
        for machine in self.machines:
            machine.hold()
        for machine in self.machines:
            self.killed[machine.id] = machine.kill()

    def end(self):
        for machine in self.machines:
            machine.let_go()

    def shown(self):
        gone = {node: pid for node, pid in self.killed.items() if pid and not clusters.process_is(pid, "bessemer")}
        if not gone:
            raise NotShown(f"nothing was killed of {self.killed}")
        return f"processes {sorted(gone.values())} are gone"


class KillLeader(Killed):
    name = "kill-leader"

    def victims(self):
        return [self.leader()]


class KillFollower(Killed):
    name = "kill-follower"

    def victims(self):
        return [self.follower()]


class KillMajority(Killed):
    name = "kill-majority"

    def victims(self):
        return self.majority()


class KillAll(Killed):
    name = "kill-all"

    def victims(self):
        return self.every()


class Paused(Fault):
    """SIGSTOP: to others it looks like a machine that has no time; it goes on as if nothing had been."""

    seconds, stops = (1.0, 8.0), True

    def begin(self):
        self.machine = self.victim()
        self.pid = self.machine.pid
        if self.pid:
            os.kill(self.pid, signal.SIGSTOP)
        self.stopped = wait(1, lambda: harness.stands_still(self.pid))

    def end(self):
        if self.pid and self.machine.pid == self.pid:
            os.kill(self.pid, signal.SIGCONT)

    def shown(self):
        if not self.stopped:
            raise NotShown(f"process {self.pid} did not stop")
        return f"the kernel said T of process {self.pid}"


class PauseLeader(Paused):
    name = "pause-leader"

    def victim(self):
        return self.leader()


class PauseFollower(Paused):
    name = "pause-follower"

    def victim(self):
        return self.follower()


class PauseBeforeReply(Paused):
    """The leader has granted leases, and stands still before its answers are out: they come when the shortest are over."""

    name, seconds = "pause-before-reply", (2.5, 5.0)

    def victim(self):
        self.unanswered = Unanswered(self.lab, self.chance)
        self.unanswered.begin()
        time.sleep(0.3)
        return self.take(self.unanswered.machine.id)[0]

    def end(self):
        super().end()
        self.unanswered.end()

    def shown(self):
        return f"{super().shown()}; of its answers {self.unanswered.shown()}"


class Zombie(PauseFollower):
    """It comes back when its runner's lease is over, and its tasks are given to others."""

    name, seconds = "zombie", (13.0, 14.0)


class Traced(Fault):
    """A call to the kernel has another end than it would have. `tamper` waits for the end of the node, and tells whether it
    came."""

    needs, stops = ("strace",), True

    def tamper(self, call, how):
        self.trace(call, how, 2)
        if not self.ended:
            # Some calls are rare; this one comes with each write.
            self.end()
            self.trace("fdatasync", how, 8)

    def trace(self, call, how, within_s):
        self.machine = self.chance.choice([self.leader, self.follower])()
        self.call, before = call, len(self.machine.exits)
        self.tracer = subprocess.Popen(
            ["strace", "-f", "-p", str(self.machine.pid), "-e", f"trace={call}", "-e", f"inject={call}:{how}", "-o", "/dev/null"],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.ended = wait(within_s, lambda: len(self.machine.exits) > before)
        self.exit = self.machine.exits[before] if self.ended else None

    def end(self):
        # Asked to end, it may wait for threads that it has killed.
        self.tracer.kill()
        self.tracer.wait(10)


class Crash(Traced):
    """A node dies in the middle of a call to the kernel that makes something durable: the Nth one from now on."""

    name, seconds = "crash-at-call", (1.0, 3.0)

    def begin(self):
        self.when = self.chance.randint(1, 20)
        self.tamper(self.chance.choice(POINTS), f"signal=KILL:when={self.when}")

    def shown(self):
        if not self.ended:
            raise NotShown("it made nothing durable in time")
        if self.exit != -signal.SIGKILL:
            raise NotShown(f"it ended with {self.exit}")
        return f"killed at its {self.when}th {self.call}"


class RollingRestart(Fault):
    """Each node is stopped in order, as for an upgrade."""

    name, seconds, single = "rolling-restart", (0.0, 0.5), True

    def begin(self):
        self.ends = []
        for machine in self.every():
            before = len(machine.exits)
            machine.kill(signal.SIGTERM, CLEAN_END_S)
            wait(1, lambda machine=machine, before=before: len(machine.exits) > before)
            self.ends += machine.exits[before:]
            self.lab.serves(machine)

    def shown(self):
        if any(self.ends):
            raise NotShown(f"they ended with {self.ends}")
        return "each ended with status 0, and came back"

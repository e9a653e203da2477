"""Wall clocks that jump. A node begins anew with a library that tells it another time; its other clocks stay right."""

import contextlib
import struct
import subprocess
import time

import harness
from clients import clusters
from faults import Fault, NotShown, wait

SECOND = 1_000_000_000


class BadClock(Fault):
    needs, seconds, single = ("cc",), (2.0, 5.0), True

    def set(self, seconds):
        self.offset = seconds
        # The node sees it at once.
        with open(self.file, "r+b") as file:
            file.write(struct.pack("q", int(seconds * SECOND)))

    def begin(self):
        self.most_ms = 0
        self.machine = self.chance.choice([self.leader, self.follower])()
        library, self.file = self.lab.directory / "wrong_clock.so", self.lab.directory / f"clock-{self.machine.id}"
        if not library.exists():
            subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, clusters.WRONG_CLOCK], check=True)
        self.file.write_bytes(bytes(8))
        self.machine.environment = {"LD_PRELOAD": str(library), "WRONG_CLOCK": str(self.file)}
        self.machine.kill()
        self.lab.serves(self.machine)
        if self.deposes:
            # It leads once more, and the time of the log is its own.
            with contextlib.suppress(clusters.Failed):
                self.lab.manage("POST", "/v1/cluster/transfer", {"node": self.machine.id}, 5)
        self.jump()

    def jump(self):
        raise NotImplementedError

    def see(self):
        """Notes how far off the node finds its clock, or others find theirs."""
        for node in self.lab.reload()["nodes"]:
            try:
                off = harness.metrics(node["metrics"]).get("bessemer_clock_off_milliseconds", 0)
            except clusters.Failed:
                continue
            self.most_ms = max(self.most_ms, abs(off))
        return self.most_ms > 500

    def end(self):
        wait(3, self.see)
        self.machine.environment = {}
        self.machine.kill()

    def shown(self):
        if self.most_ms < 500:
            raise NotShown(f"nobody saw a clock off by {self.offset} s")
        return f"a node was {self.most_ms / 1000:.1f} s from the others' clocks"


class Jump(BadClock):
    name = "clock-jump"

    def jump(self):
        self.set(self.chance.choice([-1, 1]) * self.chance.uniform(2, 280))


class Strobe(BadClock):
    """Back and forth, for some seconds."""

    name, seconds = "clock-strobe", (0.0, 0.5)

    def jump(self):
        for turn in range(60):
            self.set((-1) ** turn * self.chance.uniform(1, 60))
            if turn % 10 == 9:
                self.see()
            time.sleep(self.chance.uniform(0.001, 0.1))

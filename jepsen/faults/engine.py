"""An engine of containers that dies, stops, hangs, loses answers or an image: that of `workloads/containers.py`."""

import signal

from testkit import engine as containers
import harness
from faults import Fault, NotShown, wait


class OfEngine(Fault):
    workload = "containers"

    def __init__(self, lab, chance):
        super().__init__(lab, chance)
        self.engine, self.door = lab.containers.engine, lab.containers.door
        self.process = self.engine.process


class EngineKilled(OfEngine):
    name, seconds = "engine-killed", (0.0, 2.0)

    def begin(self):
        self.engine.kill()

    def end(self):
        self.engine.start()

    def shown(self):
        if self.process.returncode != -signal.SIGKILL:
            raise NotShown(f"it ended with {self.process.returncode}")
        return f"process {self.process.pid} was killed"


class EngineStopped(OfEngine):
    """In order, as for an upgrade: it ends its containers."""

    name, seconds = "engine-stopped", (0.0, 2.0)

    def begin(self):
        self.process.terminate()

    def end(self):
        self.process.wait(90)
        self.engine.start()

    def shown(self):
        if self.process.returncode != 0:
            raise NotShown(f"it ended with {self.process.returncode}")
        return f"process {self.process.pid} ended with status 0"


class EngineHangs(OfEngine):
    name, seconds = "engine-hangs", (3.0, 6.0)

    def begin(self):
        self.process.send_signal(signal.SIGSTOP)

    def end(self):
        self.stopped = harness.stands_still(self.process.pid)
        self.process.send_signal(signal.SIGCONT)

    def shown(self):
        if not self.stopped:
            raise NotShown(f"process {self.process.pid} did not stop")
        return f"the kernel said T of process {self.process.pid}"


class AnswersLost(OfEngine):
    """It makes and starts containers, and nobody hears of it."""

    name = "engine-answers-lost"

    def begin(self):
        self.before, self.door.share = self.door.lost, 0.7

    def end(self):
        wait(6, lambda: self.door.lost > self.before)
        self.door.share = 0

    def shown(self):
        if self.door.lost == self.before:
            raise NotShown("nobody asked for a container")
        return f"{self.door.lost - self.before} answers were lost"


class ImageMissing(OfEngine):
    """Somebody removes it; the runner has it in a file."""

    name, seconds = "image-missing", (0.0, 1.0)

    def begin(self):
        is_there = self.engine.docker("images", "--quiet", containers.IMAGE)
        self.said = self.engine.docker("rmi", "--force", containers.IMAGE) if is_there else []

    def shown(self):
        if "Untagged:" not in self.said:
            raise NotShown("it was not there")
        return f"the engine has no {containers.IMAGE} any more"

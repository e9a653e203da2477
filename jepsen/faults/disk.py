"""Disks that lose what was not synced, tear what was being written, are full, slow, read-only, or fail."""

import os
import pathlib
import re
import subprocess

import lab as labs
import power
from clients import clusters
from faults import Fault, NotShown, wait
from faults.process import Traced

ZEROS = 1 << 16


class PowerCut(Fault):
    """All that runs on some machines ends at once, and what was not synced is gone. Each has a file that must be there
    afterwards, and one that must not."""

    seconds, weight, stops = (0.0, 1.5), 2, True

    def victims(self):
        raise NotImplementedError

    def begin(self):
        self.machines, self.back = self.victims(), []
        for machine in self.machines:
            machine.hold()
            machine.disk.write_canary()
        for machine in self.machines:
            machine.disk.cut()
        for machine in self.machines:
            machine.kill_all()
        for machine in self.machines:
            machine.disk.unmount()
            machine.disk.mount()
            machine.disk.check_canaries()
            self.found(machine)
            self.back.append(machine.id)

    def found(self, machine):
        """What else is there on its disk."""

    def end(self):
        for machine in self.machines:
            machine.let_go()

    def shown(self):
        if len(self.back) < len(self.machines):
            raise NotShown(f"only {self.back} were cut")
        return f"on nodes {self.back} what was not synced is gone"


class PowerOfOne(PowerCut):
    name = "power-of-one"

    def victims(self):
        return [self.chance.choice([self.leader, self.follower])()]


class PowerOfMajority(PowerCut):
    name = "power-of-majority"

    def victims(self):
        return self.majority()


class PowerOfAll(PowerCut):
    name = "power-of-all"

    def victims(self):
        return self.every()


class TornWrite(PowerOfOne):
    """As above, and parts of a write that was under way have reached the disk."""

    name, torn = "torn-write", ""

    def found(self, machine):
        written = [(end_of(file), file) for file in sorted((machine.dir / "data/log").glob("*.log"))]
        end, file = next((one for one in reversed(written) if one[0]), (0, None))
        place = (end // 512 + 1) * 512
        if file is None or place + 4096 > file.stat().st_size:
            return
        with open(file, "r+b") as log:
            for sector in self.chance.sample(range(8), 3):
                log.seek(place + sector * 512)
                log.write(self.chance.randbytes(512))
            log.flush()
            os.fsync(log.fileno())
        self.torn = f"3 sectors behind byte {place} of {file.name}"

    def shown(self):
        if not self.torn:
            raise NotShown("its log had no room for a torn write")
        return f"{super().shown()}, and there are {self.torn}"


def end_of(file):
    """Where the zeros begin that a file ends with."""
    with open(file, "rb") as bytes_:
        end = file.stat().st_size
        while end:
            begin = max(0, end - ZEROS)
            bytes_.seek(begin)
            part = bytes_.read(end - begin).rstrip(b"\0")
            if part:
                return begin + len(part)
            end = begin
    return 0


class FullDisk(Fault):
    """Nothing fits any more."""

    # No file could prove a power cut beside it.
    name, seconds, single = "disk-full", (2.0, 6.0), True

    def begin(self):
        self.machine = self.chance.choice([self.leader, self.follower])()
        self.machine.disk.fill(0)
        self.free = self.machine.disk.free_bytes()

    def end(self):
        self.machine.disk.empty()

    def shown(self):
        if self.free > 64 << 10:
            raise NotShown(f"{self.free} bytes were free")
        return f"{self.free} bytes were free"


class LowDisk(FullDisk):
    """Too little for posts."""

    name, single = "disk-low", False

    def begin(self):
        self.machine = self.chance.choice([self.leader, self.follower])()
        self.deposes = False
        self.machine.disk.fill(labs.SETTINGS["disk_low_water_bytes"] // 2)
        self.free = self.machine.disk.free_bytes()

    def shown(self):
        if self.free > labs.SETTINGS["disk_low_water_bytes"]:
            raise NotShown(f"{self.free} bytes were free")
        return f"{self.free} bytes were free"


class FailingDisk(Traced):
    """Syncs and writes answer EIO: whoever goes on after that does not know what he has."""

    name, seconds = "disk-errors", (0.5, 2.0)

    def begin(self):
        self.tamper(self.chance.choice(["fdatasync", "fsync", "pwrite64"]), "error=EIO:when=3+")

    def shown(self):
        if not self.ended:
            raise NotShown("it went on after failed syncs, or made none")
        return f"{self.call} failed; the node ended itself"


class ReadOnlyDisk(Fault):
    """The file system finds an error, and takes nothing any more."""

    # A disk that cannot be written to shows no power cut.
    name, needs, seconds, single = "disk-read-only", ("fsck.ext4",), (0.5, 2.0), True

    def begin(self):
        self.machine = self.chance.choice([self.leader, self.follower])()
        self.machine.hold()
        mounts = pathlib.Path("/proc/self/mounts").read_text()
        device = re.search(rf"^/dev/(loop\d+) {re.escape(str(self.machine.dir))} ", mounts, re.M)[1]
        power.command("mount", "-o", "remount,errors=remount-ro", str(self.machine.dir))
        pathlib.Path(f"/sys/fs/ext4/{device}/trigger_fs_error").write_text("wanted")
        try:
            (self.machine.dir / "try").write_text("more")
            self.refused = ""
        except OSError as error:
            self.refused = error.strerror
        self.ended = wait(8, lambda: self.machine.pid is None)

    def end(self):
        self.machine.kill_all()
        self.machine.disk.unmount()
        # 1: it has mended what it found.
        subprocess.run(["fsck.ext4", "-fy", self.machine.disk.image], capture_output=True, timeout=60)
        self.machine.disk.mount()
        self.machine.let_go()

    def shown(self):
        if not self.refused or not self.ended:
            raise NotShown(f"a write was refused: {self.refused or 'no'}; the node has ended: {self.ended}")
        return f"a write was refused ({self.refused}), and the node has ended"


class SlowDisk(Fault):
    """Twenty writes a second."""

    name, seconds = "disk-slow", (3.0, 7.0)

    @classmethod
    def lacking(cls):
        return [] if (labs.GROUPS / "blkio/blkio.throttle.io_serviced").exists() else ["controller blkio of control groups"]

    def begin(self):
        self.machine = self.chance.choice([self.leader, self.follower])()
        self.deposes = False
        about = os.stat(self.machine.dir)
        self.device = f"{os.major(about.st_dev)}:{os.minor(about.st_dev)}"
        self.before = self.served()
        self.file("write_iops_device").write_text(f"{self.device} 20")

    def file(self, name):
        return self.machine.group("blkio") / f"blkio.throttle.{name}"

    def served(self):
        text = self.file("io_serviced").read_text()
        found = re.search(rf"^{self.device} Write (\d+)", text, re.M)
        return int(found[1]) if found else 0

    def end(self):
        self.count = self.served() - self.before
        self.file("write_iops_device").write_text(f"{self.device} 0")

    def shown(self):
        if not self.count:
            raise NotShown("it wrote nothing")
        return f"{self.count} writes, twenty a second at most"

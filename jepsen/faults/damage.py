"""Disks that give back something else than what was written. The node must say so or be none the worse; if it cannot go on,
another one takes its place, as its operator would have it."""

import os
import re
import shutil

from faults import Fault, NotShown, wait
from faults.disk import end_of

# How long it is watched before it counts as well.
WATCHED_S = 4
SECTOR = 4096


def kept_files(machine):
    """Those that hold what a node knows; not what RocksDB writes for people, nor the log's retired file: nobody reads those."""
    files = (file for part in ("log", "state") for file in sorted((machine.dir / "data" / part).rglob("*")))
    return [file for file in files if file.is_file() and file.stat().st_size and not file.name.startswith(("LOG", "OPTIONS", "retired"))]


def flip(file, places, chance):
    """A bit of the byte at each place."""
    with open(file, "r+b") as bytes_:
        for place in places:
            bytes_.seek(place)
            byte = bytes_.read(1)[0]
            bytes_.seek(place)
            bytes_.write(bytes([byte ^ 1 << chance.randrange(8)]))


class Damage(Fault):
    """A follower is stopped, something happens to its files, and it is started again."""

    alone, seconds = True, (0.0, 0.2)

    def harm(self, files):
        """Gives in words what it did, or an empty text."""
        raise NotImplementedError

    def begin(self):
        self.machine = self.follower()
        self.machine.hold()
        self.machine.kill_all()
        self.done = self.harm(kept_files(self.machine))
        read = self.machine.log.stat().st_size
        self.machine.let_go()
        ends = len(self.machine.exits)
        wait(WATCHED_S, lambda: len(self.machine.exits) > ends + 1)
        self.ended = len(self.machine.exits) > ends
        with open(self.machine.log, "rb") as log:
            log.seek(read)
            lines = log.read().decode(errors="replace").splitlines()
        errors = [re.split(" ERROR |^error: ", line, maxsplit=1)[1] for line in lines if re.search(" ERROR |^error: ", line)]
        self.said = errors[0][:200] if errors else ""

    def end(self):
        self.machine.suspect = True
        if self.ended:
            self.lab.replace(self.machine.id)

    def shown(self):
        if not self.done:
            raise NotShown("there was nothing to harm")
        if self.ended and not self.said:
            raise NotShown(f"{self.done}: the node ended without a word")
        return f"{self.done}: {'it ended' if self.ended else 'it went on'}{f', and said {self.said!r}' if self.said else ''}"

    def some(self, files, part):
        """One of the files in this folder, and a place in the part of it that is written."""
        found = [(file, end_of(file)) for file in files if part in file.parts]
        found = [(file, end) for file, end in found if end > 1]
        return self.chance.choices(found, [end for _, end in found])[0]


class BitFlip(Damage):
    name = "bit-flips"

    def harm(self, files):
        file, end = self.some(files, self.chance.choice(["log", "state"]))
        places = [self.chance.randrange(end) for _ in range(self.chance.randint(1, 5))]
        flip(file, places, self.chance)
        return f"{len(places)} bits of {file.name} flipped"


class Truncated(Damage):
    name = "truncated"

    def harm(self, files):
        file, end = self.some(files, self.chance.choice(["log", "state"]))
        length = self.chance.randrange(end)
        os.truncate(file, length)
        return f"{file.name} cut to {length} of {end} bytes"


class Copied(Damage):
    """A part of a file stands where another one should."""

    name = "misplaced-block"

    def harm(self, files):
        file, end = self.some(files, self.chance.choice(["log", "state"]))
        blocks = end // SECTOR
        if blocks < 2:
            return BitFlip.harm(self, files)
        source, target = self.chance.sample(range(blocks), 2)
        with open(file, "r+b") as bytes_:
            bytes_.seek(source * SECTOR)
            part = bytes_.read(SECTOR)
            bytes_.seek(target * SECTOR)
            bytes_.write(part)
        return f"block {source} of {file.name} written over block {target}"


class Emptied(Damage):
    """It comes back on an empty disk, under its old name: nobody may listen to it."""

    name = "empty-disk"

    def harm(self, files):
        shutil.rmtree(self.machine.dir / "data")
        return f"{len(files)} files are gone"

    def end(self):
        # It waits for a word that nobody may give it.
        self.lab.replace(self.machine.id)


class OldDisk(Damage):
    """It comes back on a copy that was made a while ago, when it knew less than it has promised since."""

    name = "old-disk"

    def begin(self):
        self.machine = self.follower()
        self.copy = self.lab.directory / "copy"
        self.machine.hold()
        self.machine.kill_all()
        shutil.rmtree(self.copy, ignore_errors=True)
        # Not what its tasks have there.
        shutil.copytree(self.machine.dir / "data", self.copy, ignore=shutil.ignore_patterns("runner"))
        self.machine.let_go()
        first = self.machine
        # So that it has acknowledged more since.
        self.lab.serves(first)
        wait(2, lambda: False)
        self.follower = lambda: self.take(first.id)[0]
        super().begin()

    def harm(self, files):
        shutil.rmtree(self.machine.dir / "data")
        shutil.copytree(self.copy, self.machine.dir / "data")
        shutil.rmtree(self.copy)
        return "its disk is that of two seconds before"

    def end(self):
        self.lab.replace(self.machine.id)

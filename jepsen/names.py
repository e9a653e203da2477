"""Looks whether nodes make the names of their files durable: each directory is synced after the last name that it gets.

No power cut shows that on the file systems of today: ext4, XFS and btrfs make a new name durable with whatever is synced next,
and promise it nowhere. So what counts is what a node asks of the kernel, which strace writes down.

Exit status: 0 valid, 1 violation, 2 the harness itself failed, 5 there is no strace.
"""

import argparse
import pathlib
import re
import shutil
import signal
import subprocess
import sys

import harness
import lab as labs
from clients import clusters

from testkit import skips

CALLS = "openat,mkdir,mkdirat,rename,renameat,renameat2,link,linkat,fsync"
# Messages of 10 KB: some files of the log, each of 16 MiB.
LOAD = {"clients": 8, "batch": 10, "size": 10_000, "secs": 6}
CALL = re.compile(r"(\w+)\((.*)\) += \d+(?:<(.*)>)?$")
# Nothing is lost with these: what a runner has there ends with the machine.
TEMPORARY = re.compile(r"\.new$|/lock$|/runner$")


def calls(path):
    """Each call that succeeded: its name, what it was asked, and what the descriptor stands for that it gave."""
    begun = {}
    for line in path.read_text(errors="replace").splitlines():
        pid, _, rest = line.partition(" ")
        rest = rest.strip()
        if rest.endswith("<unfinished ...>"):
            begun[pid] = rest.removesuffix("<unfinished ...>").rstrip()
            continue
        resumed = re.match(r"<\.\.\. \w+ resumed>", rest)
        if resumed:
            rest = begun.pop(pid, "") + rest[resumed.end():]
        found = CALL.match(rest)
        if found:
            yield found.groups()


def unsynced(path, data):
    """Directories of `data` with a name that none of their syncs came after, and that name; and how many names there were."""
    last, count = {}, 0
    for name, words, result in calls(path):
        if name == "fsync":
            last.pop(words.partition("<")[2].rstrip(">"), None)
            continue
        if name == "openat":
            given = result if "O_CREAT" in words else None
        else:
            given = re.findall(r'"([^"]*)"', words)[-1]
        # What RocksDB has inside a state is its own.
        if given and not TEMPORARY.search(given) and pathlib.Path(given).parent in (data, data / "log", data / "state"):
            last[str(pathlib.Path(given).parent)] = given
            count += 1
    return last, count


def traced(options):
    """A program that is the node's, with a tracer beside it that writes to a file named for its process."""
    script = options.dir.with_suffix(".traced") / "bessemer"
    script.parent.mkdir(parents=True, exist_ok=True)
    for old in script.parent.glob("trace-*"):
        old.unlink()
    script.write_text(f"#!/bin/sh\nexec strace -D -f -y -s 400 --seccomp-bpf -e trace={CALLS} -o {script.parent}/trace-$$ "
                      f'{options.binary.absolute()} "$@"\n')
    script.chmod(0o755)
    return script


def run(lab, options):
    """Violations, and how many names were looked at."""
    with lab:
        harness.healthy(lab)
        words = [options.binary, "bench", "queue", "--json", "--project", lab.info["project_id"], "--token", lab.info["token"]]
        words += [word for url in lab.urls for word in ("--url", url)]
        words += [word for name, value in LOAD.items() for word in (f"--{name}", value)]
        subprocess.run(list(map(str, words)), check=True, capture_output=True, timeout=90)
        for machine in lab.machines.values():
            machine.kill(signal.SIGTERM, 20)
            lab.serves(machine)
        places = [machine.dir / "data" for machine in lab.machines.values()]
    wrong, names = [], 0
    for path in sorted(pathlib.Path(lab.binary).parent.glob("trace-*")):
        for data in places:
            found, count = unsynced(path, data)
            names += count
            wrong += [f"{directory} was not synced after it got {name}" for directory, name in found.items()]
    return wrong, names


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", type=pathlib.Path, required=True)
    parser.add_argument("--dir", type=pathlib.Path, required=True)
    options = parser.parse_args()
    options.dir = options.dir.absolute()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    lacking = labs.lacking() or ("" if shutil.which("strace") else "there is no strace")
    if lacking:
        skips.stop("durable file names", lacking)
    labs.with_own_mounts()
    lab = labs.Lab(traced(options), options.dir)
    try:
        wrong, names = run(lab, options)
    except (clusters.Failed, subprocess.CalledProcessError) as failure:
        clusters.exit_failed(failure)
    for one in wrong:
        print(f"    VIOLATED: {one}")
    print(f"    {names} names in directories of nodes, {len(wrong)} of them not durable")
    if names < 10:
        print("    harness: that is too few to tell")
        sys.exit(2)
    if not wrong:
        lab.remove()
    sys.exit(bool(wrong))


if __name__ == "__main__":
    main()

"""Limits of tasks on a kernel with control groups of version 2.

A machine of its own, so that it does not matter what this one has: Debian's kernel in an emulator, and a root of
busybox, the program and its libraries. Tasks are run there by `bessemer run`, which is what a node does, once as root
of the whole machine, and once in a group that was given to it, as systemd does with `Delegate=yes`.

Takes qemu-system-x86_64, busybox and cpio, and Debian's packages for the kernel.
"""

import argparse
import os
import pathlib
import re
import shutil
import subprocess
import sys

KERNEL = "linux-image-cloud-amd64"
MEMORY_MIB = 1024
BOOT_TIME_MAX_S = 280

# Name, command, and what must be told of it.
CASES = [
    ("ends well", "echo here", "status 0"),
    ("needs too much memory", "head -c 200000000 /dev/zero | tail -c 199000000 >/dev/null", "task_memory_bytes_max"),
    ("begins too many", "i=0; while [ $i -lt 60 ]; do sleep 9 & i=$((i+1)); done; wait", "task_processes_max"),
    ("gives way", "echo weight $(cat /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)/../cpu.weight).", "weight 10."),
    ("leaves others behind", "sleep 99 & echo gone", "status 0"),
]

INIT = """#!/bin/sh
export PATH=/bin HOME=/tmp BESSEMER_TASK_MEMORY_BYTES_MAX=50000000 BESSEMER_TASK_PROCESSES_MAX=20
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t tmpfs tmp /tmp
mount -t cgroup2 groups /sys/fs/cgroup
echo "controllers: $(cat /sys/fs/cgroup/cgroup.controllers)"
try() {
  echo "case $1: $2"
  count=$((count + 1))
  ( if [ "$1" = delegated ]; then
      mkdir /sys/fs/cgroup/service-$count
      sh -c 'echo $PPID' >/sys/fs/cgroup/service-$count/cgroup.procs || exit 99
    fi
    exec bessemer run -- sh -c "$3" ) 2>&1
  echo "status $?"
}
all() {
CASES
}
all root
echo "+memory +pids +cpu" >/sys/fs/cgroup/cgroup.subtree_control
all delegated
rmdir /sys/fs/cgroup/service-*/bessemer-node /sys/fs/cgroup/service-*
echo "-cpu" >/sys/fs/cgroup/cgroup.subtree_control
try delegated "without processors" 'cd /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup); echo has $(ls memory.max cpu.weight).'
echo "left: $(find /sys/fs/cgroup -type d -name 'bessemer-tmp*' | wc -l) groups, $(pidof sleep | wc -w) processes"
echo "all done"
poweroff -f
"""


def kernel(directory):
    """Debian's own, without its package being installed."""
    depends = subprocess.run(["apt-cache", "depends", KERNEL], check=True, capture_output=True, text=True).stdout
    package = re.search(r"Depends: (linux-image-\S+)", depends)[1]
    subprocess.run(["apt-get", "download", "-q", package], cwd=directory, check=True, capture_output=True)
    archive = next(directory.glob(f"{package}_*.deb"))
    subprocess.run(["dpkg", "-x", archive, directory / "kernel"], check=True)
    return next((directory / "kernel" / "boot").glob("vmlinuz-*"))


def root(directory, binary):
    """A root for the kernel: busybox, the program, and the libraries that it names."""
    tree = directory / "root"
    for name in ("bin", "proc", "sys", "dev", "tmp", "mnt"):
        (tree / name).mkdir(parents=True)
    shutil.copy(shutil.which("busybox"), tree / "bin")
    for name in subprocess.run(["busybox", "--list"], check=True, capture_output=True, text=True).stdout.split():
        if name != "busybox":
            (tree / "bin" / name).symlink_to("busybox")
    shutil.copy(binary, tree / "bin" / "bessemer")
    subprocess.run(["strip", tree / "bin" / "bessemer"], check=True)
    for library in re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", binary], check=True, capture_output=True, text=True).stdout):
        place = tree / library.lstrip("/")
        place.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, place)
    cases = "\n".join(f"  try $1 '{name}' '{command}'" for name, command, _ in CASES)
    (tree / "init").write_text(INIT.replace("CASES", cases))
    (tree / "init").chmod(0o755)
    files = "\n".join(str(path.relative_to(tree)) for path in sorted(tree.rglob("*")))
    image = directory / "root.cpio"
    with image.open("wb") as out:
        subprocess.run(["cpio", "-o", "-H", "newc", "--quiet"], cwd=tree, input=files.encode(), stdout=out, check=True)
    return image


def run(kernel, image):
    command = ["qemu-system-x86_64", "-kernel", kernel, "-initrd", image, "-m", str(MEMORY_MIB), "-smp", "2", "-nographic",
               "-no-reboot", "-cpu", "max", "-nic", "none", "-append", "console=ttyS0 quiet panic=-1"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace",
                          timeout=BOOT_TIME_MAX_S)
    return done.stdout


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True, type=pathlib.Path)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    options = parser.parse_args()
    shutil.rmtree(options.dir, ignore_errors=True)
    options.dir.mkdir(parents=True)
    os.chmod(options.dir, 0o755)
    directory = options.dir.absolute()
    told = run(kernel(directory), root(directory, options.binary.absolute()))
    (directory / "console").write_text(told)
    parts = re.split(r"^case ", told, flags=re.M)
    failures = []
    for place in ("root", "delegated"):
        for name, _, expected in CASES:
            heard = next((part for part in parts if part.startswith(f"{place}: {name}")), "nothing")
            is_well = expected in heard and "apply per process" not in heard
            print(f"    {'ok    ' if is_well else 'FAILED'} {place}: {name}")
            if not is_well:
                failures.append(heard)
    if "has memory.max." not in parts[-1]:
        failures.append(parts[-1])
    if "left: 0 groups, 0 processes" not in told:
        failures.append("something is left:" + told[-300:])
    for failure in failures:
        print(failure)
    print(f"control groups v2: {len(failures)} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()

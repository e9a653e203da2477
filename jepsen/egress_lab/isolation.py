"""Runs a function in new network, mount and PID namespaces, and waits until they are gone.

The function has no link to the outside and its own `/run`. However it ends, the kernel then kills
all its processes and frees its mounts and network namespaces.
"""

import contextlib
import ctypes
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import traceback

NEW_MOUNTS, NEW_PIDS, NEW_NETWORK = 0x20000, 0x20000000, 0x40000000
PR_SET_PDEATHSIG = 1
LIBC = ctypes.CDLL(None, use_errno=True)
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Unavailable(Exception):
    """This machine does not allow new namespaces."""


def unshare(flags):
    if LIBC.unshare(flags) != 0:
        raise Unavailable(f"cannot create namespaces: {os.strerror(ctypes.get_errno())}")


def run(function):
    """Returns the exit status that `function(cgroup)` returns. Call it before starting threads.

    `cgroup` names a parent for the cgroups that it creates. This process cannot fork afterwards.
    """
    cgroup = f"bessemer-egress-{os.getpid()}"
    unshare(NEW_PIDS | NEW_NETWORK | NEW_MOUNTS)
    sys.stdout.flush()
    init = os.fork()
    if init == 0:
        exit_with(lambda: be_init(lambda: function(cgroup)))
    received = []

    def interrupt(number, _):
        received.append(number)
        with contextlib.suppress(ProcessLookupError):
            os.kill(init, signal.SIGKILL)

    for number in SIGNALS:
        signal.signal(number, interrupt)
    # Returns only when every process of the PID namespace is gone.
    status = os.waitstatus_to_exitcode(os.waitpid(init, 0)[1])
    root = pathlib.Path("/sys/fs/cgroup")
    remove_cgroups([*root.glob(cgroup), *root.glob(f"*/{cgroup}")])
    return 128 + received[0] if received else status


def be_init(function):
    """Process 1 of the namespace: runs `function` in a child, and reaps orphans until it exits."""
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    os.setsid()
    for command in (
        "mount --make-rprivate /",
        "mount -t proc proc /proc",
        "mount -t tmpfs -o mode=755 run /run",
        "ip link set lo up",
    ):
        subprocess.run(command.split(), check=True)
    tempfile.tempdir = "/run"
    child = os.fork()
    if child == 0:
        exit_with(function)
    while True:
        pid, status = os.wait()
        if pid == child:
            return os.waitstatus_to_exitcode(status)


def exit_with(function):
    """Ends a forked process with the status that `function` returns, or 2 if it raises."""
    status = 2
    try:
        status = function()
    except SystemExit as stop:
        status = stop.code
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        os._exit(status & 0xFF if isinstance(status, int) else 2)


def remove_cgroups(parents):
    for parent in parents:
        for group in sorted(parent.glob("**/"), reverse=True):
            try:
                group.rmdir()
            except OSError as error:
                print(f"    cannot remove the cgroup {group}: {error}", file=sys.stderr)

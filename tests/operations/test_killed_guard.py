"""Without namespaces and cgroups, only init can kill a task's processes once its guard is gone."""

import contextlib
import os
import pathlib
import shutil
import signal

from task_support import OwnNode
from testkit import ProjectTest, binary, execute

UID = 54321
# All processes of the task inherit the lock: a child, a grandchild, and a daemon.
WORKER = """exec 9> {lock}; flock -n 9
trap '' TERM; sleep 60 & (sleep 60; :) & (setsid sleep 60 &)
echo ready; wait"""


def children(pid: int) -> list[int]:
    found = []
    for path in pathlib.Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):
            found += map(int, path.read_text().split())
    return found


class KilledGuard(OwnNode, ProjectTest):
    def test_no_process_survives_a_node_that_stays_down(self) -> None:
        self.configure()
        if os.geteuid() == 0:
            os.chown(self.public, UID, UID)
            program = shutil.copy(binary(), self.public)
            self.node.program = ["setpriv", f"--reuid={UID}", "--pdeathsig=keep", program]
        self.start()
        lock = self.public / "lock"
        task = self.submit(WORKER.format(lock=lock))
        self.wait_for_log(task, "ready\n")
        execute("flock", "--nonblock", lock, "true", status=1)

        self.node.process.send_signal(signal.SIGSTOP)
        for guard in children(self.node.process.pid):
            os.kill(guard, signal.SIGKILL)
        self.node.kill()
        execute("flock", "--wait", 20, lock, "true")

"""What a worker reports on NOTIFY_SOCKET."""

import socket

from worker_command_support import WorkerTest

MICROSECONDS = 1_000_000


class WorkerNotifyTest(WorkerTest):
    def test_its_own_timeouts_extend_those_of_the_unit(self) -> None:
        systemd = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        systemd.bind(str(self.tmp / "notify"))
        systemd.settimeout(60)

        def receive() -> dict[str, str]:
            return dict(line.split("=", 1) for line in systemd.recv(4096).decode().splitlines())

        flags = ["--start-timeout-secs=7200", "--drain-secs=9000"]
        worker = self.start("tasks", *flags, NOTIFY_SOCKET=systemd.getsockname())
        extensions = []
        while "READY" not in (report := receive()):
            extensions.append(int(report["EXTEND_TIMEOUT_USEC"]) > 7200 * MICROSECONDS)
        # The modules are imported to list the functions, and again in each process.
        self.assertEqual(extensions, [True, True])
        self.assertEqual(worker.stop(), 0)
        stopping = receive()
        self.assertEqual(stopping["STOPPING"], "1")
        self.assertGreater(int(stopping["EXTEND_TIMEOUT_USEC"]), 9000 * MICROSECONDS)

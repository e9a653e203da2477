"""The parent process: it follows the worker's orders, and forks for each guard that connects.

Invariant: it forks only on the main thread, and between two orders.
"""

from __future__ import annotations

import contextlib
import gc
import os
import select
import signal
import socket
import sys
import traceback
from typing import NoReturn

from .._runtime.patches import make_sleep_interruptible
from . import engines
from .connections import Inheritance
from .fork import Forker, Lifecycle, exit_after

__all__ = ["Lifecycle", "Parent"]

REAP_PERIOD_SECONDS = 1.0


class Parent:
    def __init__(self, guards: int, output: int) -> None:
        """Takes the descriptors of the guards' listener, and of the worker's standard error."""
        for descriptor in guards, output:
            os.set_inheritable(descriptor, False)
        self.guards, self.output, self.worker = guards, output, os.dup(0)
        with open(os.devnull, "rb") as nothing:
            os.dup2(nothing.fileno(), 0)
        self.lifecycle = Lifecycle()
        self.environment = dict(os.environ)
        self.inheritance = Inheritance()
        self.inits: set[int] = set()
        # A module may keep its own reference to `time.sleep`.
        make_sleep_interruptible(contextlib.ExitStack())

    def serve(self) -> NoReturn:
        # Like Celery's own, the parent does not wait for its threads, which may serve forever.
        exit_after(self.run, joins_threads=False)

    def run(self) -> None:
        outputs = self.switch_output()
        # The worker gets a supervisor's SIGTERM too, and then says when to stop. Unlike SIG_IGN, a
        # handler does not affect the programs that the application starts.
        sigterm_handler = signal.signal(signal.SIGTERM, lambda *_: None)
        listener = socket.socket(fileno=self.guards)
        forker = Forker(
            self.lifecycle,
            self.environment,
            outputs,
            sigterm_handler,
            listener,
            self.worker,
            self.inheritance,
        )
        os.write(self.worker, b"described\n")
        if self.next_order() != ["start"]:
            return
        self.lifecycle.start()
        gc.unfreeze()  # The application may have frozen its objects.
        engines.find()
        # A collection in any process would otherwise copy the pages of all shared objects.
        gc.freeze()
        os.write(self.worker, b"started\n")
        while True:
            sources = [self.worker, self.guards]
            readable = select.select(sources, [], [], REAP_PERIOD_SECONDS)[0]
            self.inits = set(filter(is_running, self.inits))
            if self.worker in readable:
                order, *arguments = self.next_order()
                if order == "exit":
                    return self.lifecycle.stop()
                if order == "ready":
                    self.lifecycle.ready()
                elif order == "stopping":
                    self.lifecycle.stopping(*arguments)
            elif readable:
                try:
                    self.inits.add(forker.fork())
                except Exception:
                    # The guard sees its connection close, and the worker tries again.
                    traceback.print_exc(file=sys.__stderr__)

    def switch_output(self) -> list[int]:
        """Leads the import's output to the worker from now on, and returns its descriptors.

        Besides 1 and 2, they are those of log handlers that have opened /dev/stdout.
        """
        captured, outputs = os.fstat(2), []
        for descriptor in map(int, os.listdir("/proc/self/fd")):
            with contextlib.suppress(OSError):
                if os.path.samestat(os.fstat(descriptor), captured):
                    os.dup2(self.output, descriptor, os.get_inheritable(descriptor))
                    outputs.append(descriptor)
        os.close(self.output)
        if sys.stdout is sys.__stderr__:
            sys.stdout = sys.__stdout__
        return sorted({1, 2, *outputs})

    def next_order(self) -> list[str]:
        """Reads single bytes, because `select` would not report an order in a buffer."""
        line = b""
        # Under gevent, the application's greenlets run only while `select` waits.
        select.select([self.worker], [], [])
        while (byte := os.read(self.worker, 1)) not in (b"\n", b""):
            line += byte
        return line.decode().split() or ["exit"]


def is_running(child: int) -> bool:
    """Reaps only this child, because the application may wait for its own."""
    try:
        return os.waitpid(child, os.WNOHANG)[0] == 0
    except ChildProcessError:
        return False

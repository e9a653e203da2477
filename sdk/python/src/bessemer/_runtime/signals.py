"""The signals with which a runner or a worker stops a task, and the deferral of SIGTERM."""

from __future__ import annotations

import contextlib
import faulthandler
import os
import signal
from collections.abc import Callable
from types import FrameType
from typing import Any

from .connection import Connection
from .patches import replace

# SIGSTKFLT, which the runner sends after SIGTERM when it stops a task.
STOP_SIGNAL = 16


class SigtermShield:
    """Defers a SIGTERM that a supervisor sent to every process, so that running tasks finish.

    The application's handler, or the default action, applies to `STOP_SIGNAL` instead.
    """

    def __init__(self, undo: contextlib.ExitStack) -> None:
        self.handler: Any = signal.SIG_DFL
        self.is_active, self.is_deferred = True, False
        # Set when the worker has sent `STOP_SIGNAL`, and so will kill the process.
        self.is_stopping = False
        self.is_closed = False
        self.plain_set, self.plain_get = signal.signal, signal.getsignal
        undo.callback(self.close, signal.getsignal(STOP_SIGNAL))
        previous = signal.signal(signal.SIGTERM, self.defer)
        signal.siginterrupt(signal.SIGTERM, False)
        if callable(previous):
            self.set_handler(signal.SIGTERM, previous)
        replace(undo, signal, "signal", self.set_handler)
        replace(undo, signal, "getsignal", self.get_handler)
        # A child would otherwise lose a SIGTERM that arrives before it has its own handler.
        os.register_at_fork(after_in_child=self.release)
        os.register_at_fork(
            before=lambda: self.mask(signal.SIG_BLOCK),
            after_in_parent=lambda: self.mask(signal.SIG_UNBLOCK),
            after_in_child=lambda: self.mask(signal.SIG_UNBLOCK),
        )

    def notice_own_sigterm(self, undo: contextlib.ExitStack, connection: Connection) -> None:
        """Asks for a new process when this one sends SIGTERM to itself, to give memory back.

        A handler cannot tell who sent the signal, and may run only after a thread's task has ended.
        """
        own, kill, raise_signal = os.getpid(), os.kill, signal.raise_signal

        def notice(pid: int, number: int) -> None:
            if self.is_active and (pid, number) == (own, signal.SIGTERM):
                connection.send("drain", "-", b"replace")

        def noticing_kill(pid: int, number: int) -> None:
            notice(pid, number)
            kill(pid, number)

        def noticing_raise(number: int) -> None:
            notice(os.getpid(), number)
            raise_signal(number)

        replace(undo, os, "kill", noticing_kill)
        replace(undo, signal, "raise_signal", noticing_raise)

    def mask(self, how: int) -> None:
        if not self.is_closed:  # Python cannot unregister a fork hook.
            signal.pthread_sigmask(how, [signal.SIGTERM])

    def get_handler(self, number: int) -> Any:
        is_shielded = self.is_active and number == signal.SIGTERM
        return self.handler if is_shielded else self.plain_get(number)

    def set_handler(self, number: int, handler: Any) -> Any:
        if not self.is_active or number != signal.SIGTERM:
            return self.plain_set(number, handler)
        self.plain_set(STOP_SIGNAL, self.stop if callable(handler) else handler)
        previous, self.handler = self.handler, handler
        return previous

    def defer(self, *_: object) -> None:
        self.is_deferred = True

    def release(self) -> None:
        if self.is_active:
            self.is_active = False
            self.plain_set(signal.SIGTERM, self.handler)

    def stop(self, _: int, frame: FrameType | None) -> None:
        self.is_stopping = True
        self.release()
        self.handler(signal.SIGTERM, frame)

    def deliver_deferred(self) -> None:
        if self.is_deferred and not self.is_stopping and callable(self.handler):
            self.handler(signal.SIGTERM, None)

    def close(self, stop_handler: Any) -> None:
        self.release()
        self.is_closed = True
        self.plain_set(STOP_SIGNAL, stop_handler or signal.SIG_DFL)


def print_stacks_at_timeout(undo: contextlib.ExitStack, print_more: Callable[..., None]) -> None:
    """SIGURG announces a timeout. `faulthandler` also works while a C function holds the GIL."""
    previous = signal.signal(signal.SIGURG, print_more)
    undo.callback(signal.signal, signal.SIGURG, previous or signal.SIG_DFL)
    faulthandler.register(signal.SIGURG, 2, chain=True)
    undo.callback(faulthandler.unregister, signal.SIGURG)

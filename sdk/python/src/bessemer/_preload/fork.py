"""Forks a task process, and the init between it and the parent.

The parent forks init, which forks the task process and then executes the guard's program. The task
process waits until init sends its variables, and then runs the loader.
Invariant: neither fork returns to the parent's code, or runs the parent's exit handlers.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import json
import logging
import os
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NoReturn

from .. import hooks
from .._runtime import loader
from . import connections, engines

PR_SET_PDEATHSIG = 1
REQUEST_SECONDS_MAX = 5
TELEMETRY_PROVIDERS = {
    "opentelemetry.trace": "get_tracer_provider",
    "opentelemetry.metrics": "get_meter_provider",
    "opentelemetry._logs": "get_logger_provider",
}


class Lifecycle:
    """What an integration does in the life of a worker. All but the last run in the parent."""

    joins_threads = True
    """Whether an exiting task process waits for its threads, as Python does."""

    def start(self) -> None:
        """The functions are registered, and no process has been forked yet."""

    def ready(self) -> None:
        """The worker takes tasks."""

    def stopping(self, signal_name: str) -> None:
        """The worker takes no more tasks, and waits for the running ones."""

    def stop(self) -> None:
        """All task processes have ended."""

    def before_fork(self) -> None:
        """A task process is about to be forked."""

    def start_process(self) -> None:
        """Runs in a new task process, before the application's start hooks."""


@dataclass
class Forker:
    lifecycle: Lifecycle
    environment: dict[str, str]
    """The parent's variables before it imported the application."""
    outputs: list[int]
    """The descriptors that lead to the task's log in a task process."""
    sigterm_handler: Any
    """The application's own."""
    listener: socket.socket
    worker: int
    inheritance: connections.Inheritance

    def __post_init__(self) -> None:
        # Some builds of Python lack ctypes, and every Celery worker imports this module.
        import ctypes

        self.prctl = ctypes.CDLL(None).prctl
        self.prctl.argtypes = [ctypes.c_int, ctypes.c_ulong]

    def fork(self) -> int:
        """Accepts one guard, and returns the id of its init."""
        with contextlib.ExitStack() as stack:
            guard = stack.enter_context(self.listener.accept()[0])
            guard.settimeout(REQUEST_SECONDS_MAX)
            descriptors = socket.recv_fds(guard, 1, 2)[1]
            for descriptor in descriptors:
                os.set_inheritable(descriptor, False)
                stack.callback(os.close, descriptor)
            output, program = descriptors
            self.lifecycle.before_fork()
            close_django_connections()
            engines.find()
            flush_streams()
            # A supervisor's SIGTERM must wait until each fork has its own handler.
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
            stack.callback(signal.pthread_sigmask, signal.SIG_SETMASK, mask)
            if init := self.inheritance.fork():
                return init
            try:
                self.become_init(guard, output, program)
            except BaseException:
                traceback.print_exc(file=sys.__stderr__)
            finally:
                os._exit(1)

    def become_init(self, guard: socket.socket, output: int, program: int) -> NoReturn:
        # A collection must not finalize the parent's garbage, such as its connections.
        gc.freeze()
        os.setsid()
        self.listener.close()
        os.close(self.worker)
        for descriptor in self.outputs:
            os.dup2(output, descriptor, os.get_inheritable(descriptor))
        os.close(output)
        variables, release = os.pipe()
        if (process := os.fork()) == 0:
            guard.close()
            os.close(program)
            os.close(release)
            atexit._clear()
            joins_threads = self.lifecycle.joins_threads
            exit_after(lambda: self.run_tasks(variables), joins_threads=joins_threads)
        os.setpgid(process, process)
        os.set_blocking(guard.fileno(), True)
        os.dup2(guard.fileno(), 0)
        os.dup2(guard.fileno(), 1)
        os.set_inheritable(release, True)
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        words = ["bessemer", "shim", "init", "forked", str(process), str(release)]
        os.execve(program, words, {})

    def run_tasks(self, variables: int) -> None:
        self.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        with open(variables, "rb") as pipe:
            line = pipe.readline()
        if not line:
            os._exit(1)  # The guard is gone.
        # The application may have changed one of the worker's variables while it was imported.
        given = json.loads(line).items()
        os.environ.update(one for one in given if self.environment.get(one[0]) != one[1])
        signal.signal(signal.SIGTERM, self.sigterm_handler or signal.SIG_DFL)
        leave_connections(self.inheritance.sockets)
        renew_inherited_state()
        flush_telemetry_at_exit()
        adopt_multiprocessing()
        hooks._started.clear()
        hooks._starts.insert(0, self.lifecycle.start_process)
        loader.main(is_forked=True, around_start=connections.explaining)


def leave_connections(inherited: connections.Sockets) -> None:
    connections.disconnect(inherited)
    engines.renew()
    # SQLAlchemy has replaced those that it has just used, so they explain no later error.
    connections.resets[:] = [one for one in connections.resets if not one.is_used()]
    if connections.resets:
        hooks._calls.insert(0, connections.explaining)


def close_django_connections() -> None:
    """Processes that share a connection would read each other's responses."""
    db, conf = sys.modules.get("django.db"), sys.modules.get("django.conf")
    if not (db and conf and conf.settings.configured):
        return
    for connection in db.connections.all():
        connection.close()
        if connection.settings_dict["OPTIONS"].get("pool") and hasattr(connection, "close_pool"):
            connection.close_pool()
    if cache := sys.modules.get("django.core.cache"):
        cache.close_caches()


def renew_inherited_state() -> None:
    """Python itself reseeds `random`, and the SDK's connections notice a fork."""
    signal.set_wakeup_fd(-1)
    if random := sys.modules.get("numpy.random"):
        random.seed()
    if asyncio := sys.modules.get("asyncio"):
        # The parent's loop has an epoll instance, which all its forks would share.
        asyncio.set_event_loop(asyncio.new_event_loop())


def flush_telemetry_at_exit() -> None:
    """OpenTelemetry's providers buffer in every process, but their exit handlers are the parent's.

    A provider that this process creates later registers its own exit handler.
    """
    for name, getter in TELEMETRY_PROVIDERS.items():
        provider = getattr(sys.modules[name], getter)() if name in sys.modules else None
        if flush := getattr(provider, "force_flush", None):
            atexit.register(flush)


def adopt_multiprocessing() -> None:
    """Starts and ends this process as `multiprocessing` does for the processes that it forks.

    Libraries drop the parent's connections and locks in its after-fork handlers. Celery's billiard
    uses the same registries.
    """
    util = sys.modules.get("multiprocessing.util")
    if not util:
        return
    # Otherwise this process would terminate the parent's children when it exits.
    for name in "multiprocessing.process", "billiard.process":
        if process := sys.modules.get(name):
            process._children.clear()
    util._finalizer_registry.clear()
    # Among other things, it waits until the items of each queue have been written.
    atexit.register(util._exit_function)
    util._run_after_forkers()


def flush_streams() -> None:
    for stream in sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__:
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()  # type: ignore[union-attr]


def exit_after(run: Callable[[], None], *, joins_threads: bool) -> NoReturn:
    """Exits as Python does, but finalizes no object, which another process may still be using."""
    status = 1
    try:
        try:
            run()
            status = 0
        except SystemExit as stop:
            if stop.code is None or isinstance(stop.code, int):
                status = stop.code or 0
            else:
                print(stop.code, file=sys.__stderr__)
        except BaseException:
            traceback.print_exc(file=sys.__stderr__)
        if joins_threads:
            vars(threading)["_shutdown"]()
        atexit._run_exitfuncs()
        # Both registered their exit handlers in the parent, but buffer in every process.
        if sentry := sys.modules.get("sentry_sdk"):
            sentry.flush()
        logging.shutdown()
        flush_streams()
    finally:
        os._exit(status & 0xFF)

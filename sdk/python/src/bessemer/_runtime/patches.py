"""Changes to the standard library that let tasks be told apart and be interrupted.

Each change affects only code that runs in a task, and adds its reversal to `undo`. `serve` unwinds
that stack when it returns, and the loader never does.
"""

from __future__ import annotations

import contextlib
import contextvars
import functools
import io
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .context import CURRENT, OWN_LOG
from .stacks import is_interruptible
from .threads import native_ident, plain_sleep

if TYPE_CHECKING:
    from .task import Task

# The names of the SDK's context variables that tie code to one task.
SDK_VARIABLES = ("bessemer_attempt", "bessemer_step")


def replace(undo: contextlib.ExitStack, owner: object, name: str, value: object) -> None:
    previous = vars(owner).get(name)

    def restore() -> None:
        if vars(owner).get(name) is not value:
            return  # A library has wrapped the replacement, and must keep its wrapper.
        if previous is None:
            delattr(owner, name)
        else:
            setattr(owner, name, previous)

    setattr(owner, name, value)
    undo.callback(restore)


class Sleep:
    """Replaces `time.sleep`, which only the main thread can leave early.

    Like a built-in function, it is pickled by name and does not become a method.
    """

    def __call__(self, seconds: float) -> None:
        task = CURRENT.get()
        if task and task.thread == native_ident() and seconds > 0:
            task.sleep(seconds)
        else:
            plain_sleep(seconds)

    def __reduce__(self) -> str:
        return "sleep"


def make_sleep_interruptible(undo: contextlib.ExitStack) -> None:
    replace(undo, time, "sleep", functools.update_wrapper(Sleep(), plain_sleep))


def attribute_output(undo: contextlib.ExitStack, is_attached: bool) -> None:
    """Changes the streams in place, because log handlers already refer to them.

    A worker reads the output of the processes that it started, and so of a task that is alone,
    unless that has an `OWN_LOG`. An attached process also prints to the developer's terminal.
    """

    def write(plain: Callable[[bytes], int], data: bytes) -> int:
        task, own_log = CURRENT.get(), OWN_LOG.get()
        if task is None and own_log is None:
            return plain(data)
        data = memoryview(data).tobytes()
        count = len(data)
        if task and is_attached:
            count = plain(data)
            task.log(data[:count])
        elif task and not task.is_alone:
            task.log(data)
        elif not (own_log and own_log(data)):
            count = plain(data)
        # The watchdog finds a task that prints in a loop nowhere else.
        if task and task.alarm and (task.interruption or is_interruptible(sys._getframe(1))):
            task.raise_alarm()
        return count

    def restore(stream: io.TextIOWrapper, write_through: bool, line_buffering: bool) -> None:
        with contextlib.suppress(ValueError, OSError):
            stream.reconfigure(write_through=write_through, line_buffering=line_buffering)

    for stream in sys.__stdout__, sys.__stderr__, sys.stdout, sys.stderr:
        with contextlib.suppress(ValueError):  # It is closed or detached.
            if isinstance(stream, io.TextIOWrapper) and stream.fileno() in (1, 2):
                undo.callback(restore, stream, stream.write_through, stream.line_buffering)
                # Buffered lines would be lost if the worker had to kill the process.
                stream.reconfigure(write_through=True, line_buffering=True)
                if "write" not in vars(stream.buffer):
                    attributed = functools.partial(write, stream.buffer.write)
                    replace(undo, stream.buffer, "write", attributed)


def confine_context(undo: contextlib.ExitStack) -> None:
    """Keeps new threads out of the task, where Python copies the context into them.

    Free-threaded builds do so, and a pool's thread would stay in the task that started it.
    """
    plain_start = threading.Thread.start

    @functools.wraps(plain_start)
    def start(thread: threading.Thread) -> None:
        context = contextvars.Context()
        for variable, value in contextvars.copy_context().items():
            if variable is not CURRENT and variable.name not in SDK_VARIABLES:
                context.run(variable.set, value)
        context.run(plain_start, thread)

    if getattr(sys.flags, "thread_inherit_context", False):
        replace(undo, threading.Thread, "start", start)


def as_task(task: Task | None, function: Callable[[], Any]) -> Any:
    previous = CURRENT.set(task)
    try:
        return function()
    finally:
        CURRENT.reset(previous)


def track_offshoots(undo: contextlib.ExitStack) -> None:
    """Records what each task starts, so that a retry does not overlap that either."""
    from concurrent.futures import ThreadPoolExecutor
    from subprocess import Popen

    def track(owner: type, method: str, probe: Callable[[Any], Callable[[], bool]]) -> None:
        plain = getattr(owner, method)

        @functools.wraps(plain)
        def start(self: Any, *args: Any, **kwargs: Any) -> None:
            plain(self, *args, **kwargs)
            task = CURRENT.get()
            if task:
                task.adopt(probe(self))

        replace(undo, owner, method, start)

    def submit(*args: Any, **kwargs: Any) -> Any:
        task = CURRENT.get()
        if task is None or len(args) < 2:
            return plain_submit(*args, **kwargs)
        # The job is the task's, but a thread that the executor starts for it is not.
        job = functools.partial(args[1], *args[2:], **kwargs)
        interpreter = sys.modules.get("concurrent.futures.interpreter")
        # Another interpreter gets a pickled job, and a task cannot be pickled.
        if not (interpreter and isinstance(args[0], interpreter.InterpreterPoolExecutor)):
            job = functools.partial(as_task, task, job)
        future = as_task(None, lambda: plain_submit(args[0], job))
        done: list[bool] = []  # The future would keep its result in memory.
        future.add_done_callback(lambda _: done.append(True))
        task.adopt(lambda: not done)
        return future

    plain_submit: Any = ThreadPoolExecutor.submit
    track(threading.Thread, "start", lambda thread: thread.is_alive)
    track(Popen, "__init__", probe_child)
    replace(undo, ThreadPoolExecutor, "submit", submit)


def probe_child(process: Any) -> Callable[[], bool]:
    # `waitid` needs no reference to the object, which would keep the child's pipes open.
    if hasattr(os, "waitid"):
        return functools.partial(is_child_running, process.pid)
    return lambda: process.poll() is None


def is_child_running(pid: int) -> bool:
    try:
        return os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None
    except ChildProcessError:
        return False

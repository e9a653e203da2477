"""A task that can be interrupted without stopping its process."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, Any

from .context import Context
from .functions import decode_event
from .outcomes import encode_result, report
from .stacks import coroutine_stack, is_interruptible, is_safe_point, thread_stack
from .threads import MAIN_WAIT_SECONDS_MAX, is_main_thread, native_ident, plain_clock

if TYPE_CHECKING:
    from .pool import Pool

OFFSHOOTS_PRUNED_EVERY = 1024
# Only a task this short may share a write with later ones. A longer one would gain nothing, and
# would be repeated if one of them crashed the process before that write.
SHORT_SECONDS_MAX = 0.001


class TaskInterrupted(BaseException):
    """A timeout or a cancellation. `except Exception` does not catch it."""

    __module__ = "builtins"  # Tracebacks then omit the private name of this package.


class Task:
    """A task that runs on a thread of the pool, or on an event loop."""

    is_alone = False
    # Whether the SDK can interrupt the function with SIGALRM.
    gets_signals = False
    function: Callable[[Any, Context], Any]
    loop: Any = None
    future: Any = None
    awaited: Any = None
    # The thread that is inside its function, or 0.
    thread = 0
    interruption: TaskInterrupted | None = None
    # When to raise what in that thread. Taken under `lock`, so that it is raised once.
    alarm: tuple[float, type, Callable[[], Any]] | None = None
    # Held back after an interruption, while an offshoot runs.
    outcome: tuple[str, bytes] | None = None

    def __init__(self, pool: Pool, request_id: str, meta: dict[str, Any], body: bytes) -> None:
        self.pool, self.id, self.meta, self.body = pool, request_id, meta, body
        self.lock = threading.RLock()
        self.wake: Any = None
        # For each thread, process and executor job that it started: whether that still runs.
        self.offshoots: list[Callable[[], bool]] = []

    def call(self) -> Any:
        if self.interruption:
            raise self.interruption
        event = decode_event(self.meta, self.body)
        context = Context(self.id, self.meta)
        if self.pool.functions.is_task_function(self.function):
            context._wait = self.wait
        return self.function(event, context)

    def run(self) -> None:
        started = plain_clock()
        try:
            try:
                self.thread = native_ident()
                result = self.call()
            finally:
                self.thread = 0
                self.settle()
                self.pool.threaded.discard(self)
            if isinstance(result, Awaitable):
                self.awaited = result
                return self.pool.schedule(self)
            outcome = "response", encode_result(result)
        except BaseException as error:
            if isinstance(error, SystemExit) and os.getpid() != self.pool.pid:
                os._exit(error.code if isinstance(error.code, int) else bool(error.code))
            outcome = "error", report(error)
        is_short = plain_clock() - started < SHORT_SECONDS_MAX
        may_hold = is_short and outcome[0] == "response" and "at_most_once" not in self.meta
        self.pool.finish(self, outcome, may_hold)

    async def run_async(self) -> None:
        self.future = sys.modules["asyncio"].current_task()
        try:
            if self.interruption:
                raise self.interruption
            result = self.awaited = self.awaited or self.call()
            if isinstance(result, Awaitable):
                result = await result
            outcome = "response", encode_result(result)
        except GeneratorExit:
            raise
        except BaseException as error:
            if isinstance(error, KeyboardInterrupt) and is_main_thread():
                del self.pool.running[self.id]
                raise  # Ctrl-C is meant for the application that owns the loop.
            outcome = "error", report(error)
        self.future = self.awaited = None
        self.pool.finish(self, outcome)

    def wait(self, work: Awaitable[Any]) -> Any:
        """Blocks the task's thread while the event loop runs `work`, which an interrupt cancels."""
        import asyncio

        async def run() -> tuple[Any, BaseException | None]:
            self.future, self.awaited = asyncio.current_task(), work
            try:
                if self.interruption and self.alarm:
                    self.future.cancel()
                return await work, None
            except BaseException as error:
                return None, error
            finally:
                self.future = self.awaited = None

        thread = self.thread
        try:
            with self.lock:
                self.thread = 0
            self.settle()
            result, error = self.run_on_loop(run())
            if self.interruption and isinstance(error, asyncio.CancelledError):
                self.alarm, error = None, self.interruption
        finally:
            self.thread = thread
        if error is not None:
            raise error
        return result

    def run_on_loop(self, work: Any) -> Any:
        loop = self.pool.running_loop(self)
        return sys.modules["asyncio"].run_coroutine_threadsafe(work, loop).result()

    def log(self, data: bytes) -> None:
        self.pool.connection.send_log(self.id, data)

    def adopt(self, is_running: Callable[[], bool]) -> None:
        with self.lock:
            self.offshoots.append(is_running)
            if len(self.offshoots) % OFFSHOOTS_PRUNED_EVERY == 0:
                self.offshoots = [one for one in self.offshoots if one()]

    def interrupt(self, reason: str) -> None:
        frame = sys._current_frames().get(self.thread)
        stack = thread_stack(frame) if frame else coroutine_stack(self.awaited)
        self.log(f"[bessemer] {reason}; interrupting it.\n".encode() + stack)
        with self.lock:
            error = self.interruption = TaskInterrupted(reason)
            vars(error)["bessemer_logged"] = True
            self.set_alarm(0, TaskInterrupted, lambda: error)
        future = self.future
        if future:
            with contextlib.suppress(RuntimeError):  # The application has closed its loop.
                self.loop.call_soon_threadsafe(future.cancel)

    @contextlib.contextmanager
    def soft_limit(self, seconds: float, kind: type, create: Callable[[], Any]) -> Iterator[None]:
        """Raises `create()`, which is a `kind`, in a block that takes longer."""
        with self.lock:
            if not self.interruption:
                self.set_alarm(seconds, kind, create)
        try:
            yield
        finally:
            with self.lock:
                if not self.interruption:
                    self.alarm = None
            self.settle()

    def set_alarm(self, seconds: float, kind: type, create: Callable[[], Any]) -> None:
        self.alarm = time.monotonic() + seconds, kind, create
        if not self.pool.has_alarms.is_set():
            self.pool.has_alarms.set()

    def take_alarm(self) -> type[BaseException] | None:
        """If it is due. Another thread can be sent only a class, so this one creates the error."""
        with self.lock:
            alarm = self.alarm
            if not alarm or alarm[0] > time.monotonic():
                return None
            (_, kind, create), self.alarm = alarm, None
        # Before Python 3.11, each `except` and `with` calls the class again, with the error.
        return type(kind.__name__, (kind,), {"__new__": lambda _, error=None: error or create()})

    def raise_alarm(self) -> None:
        error = self.alarm and self.thread == native_ident() and self.take_alarm()
        if error:
            raise error()

    def deliver_alarm(self) -> None:
        """From another thread. The error is raised when the task next runs Python code."""
        with self.lock, contextlib.suppress(ImportError):
            thread, wake, alarm = self.thread, self.wake, self.alarm
            if not alarm or alarm[0] > time.monotonic():
                return
            if wake:
                self.wake = None
                wake.release()
            elif thread:
                import ctypes

                send = ctypes.pythonapi.PyThreadState_SetAsyncExc
                frame = sys._current_frames()[thread]
                error = is_interruptible(frame) and self.take_alarm()
                if error:
                    send(ctypes.c_ulong(thread), ctypes.py_object(error))
                    # The task needs `lock` to end, so the frame `drain` precedes its answer.
                    if not is_safe_point(frame):
                        self.pool.drain(self)

    def settle(self) -> None:
        """Raises an alarm that is on its way, which Python checks for when it enters a function."""
        with self.lock:
            (lambda: None)()

    def sleep(self, seconds: float) -> None:
        wake = threading.Lock()
        wake.acquire()
        self.wake = wake
        try:
            self.block(wake, seconds)
        finally:
            self.wake = None
        self.raise_alarm()

    def block(self, wake: threading.Lock, seconds: float) -> None:
        wake.acquire(timeout=seconds)


class AloneTask(Task):
    """A task that has the process to itself, and runs on the thread that called `serve`."""

    is_alone = True

    def run(self) -> None:
        functions = self.pool.functions
        self.gets_signals = hasattr(signal, "setitimer") and is_main_thread()
        try:
            try:
                self.thread = native_ident()
                result = functions.call(self.id, self.meta, self.body)
            finally:
                self.thread = 0
                self.settle()
            if isinstance(result, Awaitable):
                self.awaited = functions.awaited = result
                self.loop = functions.event_loop()
                self.future = sys.modules["asyncio"].ensure_future(result, loop=self.loop)
                if self.interruption:
                    self.future.cancel()
                result = self.loop.run_until_complete(self.future)
            outcome = "response", encode_result(result)
        except (SystemExit, KeyboardInterrupt):
            del self.pool.running[self.id]
            raise
        except BaseException as error:
            outcome = "error", report(error)
        self.future = None
        self.pool.finish(self, outcome)

    def run_on_loop(self, work: Any) -> Any:
        self.loop = self.pool.functions.event_loop()
        return self.loop.run_until_complete(work)

    def block(self, wake: threading.Lock, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while seconds > 0 and not wake.acquire(timeout=min(seconds, MAIN_WAIT_SECONDS_MAX)):
            seconds = deadline - time.monotonic()

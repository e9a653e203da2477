"""The running tasks of a process, and the threads and event loops on which they run."""

from __future__ import annotations

import collections
import contextlib
import contextvars
import os
import sys
import threading
import time
from typing import Any

from .connection import Connection, encode_frame
from .context import CURRENT
from .functions import Functions
from .outcomes import flush_output, report
from .patches import attribute_output, track_offshoots
from .task import Task
from .threads import has_native_threads, plain_sleep, start_thread

WATCH_SECONDS = 0.02
# How long `close` waits for the tasks that it has interrupted.
CLOSE_SECONDS_MAX = 2


class Pool:
    """Threads are started on demand, and kept.

    A switch between threads costs about as much as an empty task, and so does a write, because it
    releases the GIL. One thread therefore runs all tasks that are ready, and sends the answers of
    short ones in one write.

    Invariant: while a thread runs a task, and other tasks are ready or answers are held, a free
    thread is due to wake. That thread takes over as soon as it gets the GIL, so nothing waits for a
    task that blocks.
    """

    def __init__(
        self,
        connection: Connection,
        functions: Functions,
        undo: contextlib.ExitStack,
        is_attached: bool = False,
    ) -> None:
        import queue

        if not has_native_threads():
            raise RuntimeError(
                "gevent or eventlet has replaced Python's threads. Remove its monkey patching, "
                "or run without instance_concurrency and --threads."
            )
        self.connection, self.functions, self.pid = connection, functions, os.getpid()
        self.running: dict[str, Task] = {}
        self.threaded: set[Task] = set()
        self.threads = 0
        self.ready: collections.deque[tuple[contextvars.Context, Task]] = collections.deque()
        # True wakes a thread, and False ends one.
        self.wakes: queue.SimpleQueue[bool] = queue.SimpleQueue()
        # Set until the woken thread runs, and cleared before it looks for work.
        self.is_waking = False
        # The frames of answers that have not been written yet.
        self.held: collections.deque[bytes] = collections.deque()
        # The function whose answers those are.
        self.held_function: Any = None
        # By name: the function, its module's loop if there is one, and whether it is async.
        self.loaded: dict[str, tuple[Any, Any, bool]] = {}
        # The loops that threads of the pool are running.
        self.loops: dict[Any, threading.Thread] = {}
        self.loops_lock = threading.Lock()
        self.has_alarms = threading.Event()
        self.is_closed = False
        # Nothing would replace an attached process.
        self.may_drain = not is_attached
        start_thread(self.watch, "watchdog")
        attribute_output(undo, is_attached)
        track_offshoots(undo)
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=lambda: CURRENT.set(None))

    def load(self, name: str) -> tuple[Any, Any, bool]:
        function, is_async = self.functions.load_shared(name)
        loop = self.functions.event_loop() if is_async or "asyncio" in sys.modules else None
        self.loaded[name] = function, loop, is_async
        return self.loaded[name]

    def start(self, request_id: str, meta: dict[str, Any], body: bytes) -> None:
        self.functions.export_shared(meta)
        task = self.running[request_id] = Task(self, request_id, meta, body)
        previous = CURRENT.set(task)
        try:
            name = self.functions.name_of(meta)
            task.function, task.loop, is_async = self.loaded.get(name) or self.load(name)
            if is_async:
                return self.schedule(task)
            self.threaded.add(task)
            if self.threads < len(self.threaded):
                self.add_thread(task)
            self.ready.append((contextvars.copy_context(), task))
            self.wake_thread()
        except BaseException as error:
            self.finish(task, ("error", report(error)))
        finally:
            CURRENT.reset(previous)

    def answer_ping(self, meta: dict[str, Any]) -> None:
        """Responds from the event loop for an async function, because a task may block the loop."""
        _, loop, is_async = self.loaded.get(self.functions.name_of(meta), (None, None, False))
        with contextlib.suppress(RuntimeError):  # The application has closed its loop.
            if is_async and loop.is_running():
                # The second round lets the tasks that are already scheduled begin first.
                loop.call_soon_threadsafe(loop.call_soon, self.connection.send, "pong", "-")
                return
        self.connection.send("pong", "-")

    def add_thread(self, task: Task) -> None:
        try:
            start_thread(self.work, str(self.threads + 1), task.meta["concurrency"])
            self.threads += 1
        except RuntimeError as error:
            if not self.threads:
                raise
            task.log(f"[bessemer] {error} The task waits for a free thread.\n".encode())

    def wake_thread(self) -> None:
        if not self.is_waking:
            self.is_waking = True
            self.wakes.put(True)

    def work(self) -> None:
        while self.wakes.get():
            self.is_waking = False
            self.send_held()
            while self.run_next():
                pass
            self.send_held()

    def run_next(self) -> bool:
        """Returns False if no task is ready."""
        try:
            context, task = self.ready.popleft()
        except IndexError:
            return False
        # Another function could crash the process or keep the GIL, and no thread may be left to
        # send the answers meanwhile.
        if task.function is not self.held_function or self.threads <= len(self.threaded):
            self.send_held()
        if self.ready or self.held:
            self.wake_thread()
        context.run(task.run)
        return True

    def send_held(self) -> None:
        """Never runs inside a task, whose interruption would lose the answers of others."""
        frames = []
        try:
            while self.held:
                frames.append(self.held.popleft())
        except IndexError:
            pass  # Another thread has taken the last one.
        if frames:
            self.connection.write(b"".join(frames))

    def running_loop(self, task: Task) -> Any:
        with self.loops_lock:
            loop = task.loop = task.loop or self.functions.event_loop()
            if loop not in self.loops and not self.functions.is_loop_borrowed:
                # A later start hook must find the loop running, or it would run the loop itself.
                is_running = threading.Event()
                loop.call_soon_threadsafe(is_running.set)
                self.loops[loop] = start_thread(lambda: self.run_loop(loop), "loop")
                is_running.wait()
        return loop

    def schedule(self, task: Task) -> None:
        loop = self.running_loop(task)
        loop.call_soon_threadsafe(loop.create_task, task.run_async())

    def drain(self, task: Task) -> None:
        """Has the process replaced, because an injected exception may have left a lock held."""
        if self.may_drain:
            self.may_drain = False
            task.log(b"[bessemer] Running code was interrupted, so the process is replaced.\n")
            self.connection.send("drain", "-")

    def run_loop(self, loop: Any) -> None:
        sys.modules["asyncio"].set_event_loop(loop)
        loop.run_forever()
        if loop in self.loops:
            raise RuntimeError("A task has stopped the event loop")

    def pause(self) -> None:
        """Gives the event loops back to the main thread, where a task may replace them."""
        self.loaded.clear()
        while self.loops:
            loop, thread = self.loops.popitem()
            loop.call_soon_threadsafe(loop.stop)
            thread.join()

    def finish(self, task: Task, outcome: tuple[str, bytes], may_hold: bool = False) -> None:
        """`may_hold` is only for a thread that returns to `work`, which sends held answers."""
        if os.getpid() != self.pid:
            os._exit(outcome[0] == "error")
        self.threaded.discard(task)
        flush_output()
        task.alarm = None
        if task.interruption and any(is_running() for is_running in task.offshoots):
            task.outcome = outcome
            self.has_alarms.set()
        else:
            del self.running[task.id]
            frame = encode_frame(outcome[0], task.id, outcome[1])
            if may_hold and (task.function is self.held_function if self.held else self.ready):
                self.held_function = task.function
                self.held.append(frame)
            else:
                self.connection.write(frame)

    def watch(self) -> None:
        while not self.is_closed and self.has_alarms.wait():
            plain_sleep(WATCH_SECONDS)
            self.has_alarms.clear()
            for task in self.running.copy().values():
                alarm = task.alarm
                if task.outcome:
                    self.finish(task, task.outcome)
                elif alarm:
                    self.has_alarms.set()
                    if alarm[0] <= time.monotonic():
                        task.deliver_alarm()

    def abandon(self) -> None:
        """Interrupts all tasks without answering them, so that the cluster runs them again."""
        self.connection.is_muted = True
        for task in self.running.copy().values():
            if not task.interruption:
                task.interrupt("The process has stopped serving")

    def close(self) -> None:
        """Abandons the running tasks, and ends the threads that are not stuck in a task."""
        self.abandon()
        deadline = time.monotonic() + CLOSE_SECONDS_MAX
        while self.running and time.monotonic() < deadline:
            plain_sleep(WATCH_SECONDS)
        if not self.running:
            self.pause()
        self.is_closed = True
        self.has_alarms.set()
        for _ in range(self.threads):
            self.wakes.put(False)

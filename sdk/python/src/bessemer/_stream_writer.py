"""Buffers the items of `Attempt.emit`, and sends them from a few threads that all jobs share.

Invariants: a writer has at most one request in flight, and only a sending thread waits for it, so
a timeout or a cancellation never interrupts a request. `LOCK` guards every writer and `SENDERS`.
"""

from __future__ import annotations

import atexit
import contextlib
import heapq
import itertools
import math
import os
import threading
import time
from collections import deque
from typing import NamedTuple

from . import _operations as operations
from . import _schemas as schemas
from ._batches import BYTES_MAX, ITEMS_MAX
from ._client import LOG
from ._config import is_in_task
from ._context import Attempt
from ._errors import Error, Rejected, Unavailable
from ._io import BLOCKING, Io, run
from ._outlet import PROCESS_OUTLET
from ._runtime.threads import start_thread
from ._steps import RUNNING
from ._values import check_json, encode

ITEM_BYTES_MAX = 64 << 10
# A job's stream holds no more than the first, so a longer backlog could never be stored.
JOB_BYTES_MAX, PROCESS_BYTES_MAX = 8 << 20, 32 << 20
# Added to the size of each item, for its field names in a request and its objects in memory.
OVERHEAD_BYTES = 64
PERIOD_SECONDS = 0.1
THREADS_MAX = 16
# Without cgroups, stacks count as memory, so each gets as little as one of this many threads.
STACK_SHARE = 1000
POLL_SECONDS_MIN, POLL_SECONDS_MAX = 0.0005, 0.05
# Reentrant, because a signal handler may emit.
LOCK = threading.RLock()


class Buffered(NamedTuple):
    offset: int
    text: str
    step: str
    size: int


class Writer:
    """Invariant: `settled <= emitted`. An offset between them is buffered, in flight or dropped."""

    def __init__(self, attempt: Attempt) -> None:
        self.task, self.client, self.is_eager = attempt._id, attempt.client, attempt.is_eager
        self.buffer: deque[Buffered] = deque()
        self.buffered_bytes = 0
        self.emitted = self.settled = 0
        self.awaited = 0
        """The offset up to which `flush` waits. Items below it are not held back for a batch."""
        self.due_at, self.queued_for = 0.0, math.inf
        self.is_sending = False
        self.is_refused = False
        """The cluster stores no further items of this attempt."""
        self.has_warned = False
        if not (self.is_eager or SENDERS.threads):
            SENDERS.start()

    def add(self, text: str, step: str) -> None:
        size = len((text + step).encode()) + OVERHEAD_BYTES
        with LOCK:
            if self.is_refused:
                return
            # In this order, a SoftTimeout between these lines causes at worst a gap.
            offset, self.emitted = self.emitted, self.emitted + 1
            has_room = (
                self.buffered_bytes + size <= JOB_BYTES_MAX
                and SENDERS.buffered_bytes + size <= PROCESS_BYTES_MAX
            )
            if has_room:
                self.buffer.append(Buffered(offset, text, step, size))
                self.count(size)
            if self.is_eager:
                self.send(*self.take())
            else:
                SENDERS.schedule(self)
        if not has_room:
            self.warn("they are emitted faster than the cluster stores them")

    def count(self, size: int) -> None:
        self.buffered_bytes += size
        SENDERS.buffered_bytes += size

    def warn(self, reason: object) -> None:
        if not self.has_warned:
            self.has_warned = True
            LOG.warning("Items are missing from the stream of task %s: %s", self.task, reason)

    def due(self) -> float:
        is_full = len(self.buffer) >= ITEMS_MAX or self.buffered_bytes >= BYTES_MAX
        is_urgent = is_full or self.settled < self.awaited
        return min(self.due_at, time.monotonic()) if is_urgent else self.due_at

    def take(self) -> tuple[int, list[schemas.StreamItem]]:
        """Removes the next consecutive items. An offset beyond the stored one records a gap."""
        offset = self.buffer[0].offset if self.buffer else self.emitted
        items: list[schemas.StreamItem] = []
        total = 0
        while self.buffer and len(items) < ITEMS_MAX:
            one = self.buffer[0]
            if one.offset != offset + len(items) or total + one.size > BYTES_MAX:
                break
            items.append({"value": one.text, "step": one.step} if one.step else {"value": one.text})
            total += self.buffer.popleft().size
        self.count(-total)
        self.is_sending, self.due_at = True, time.monotonic() + PERIOD_SECONDS
        return offset, items

    def send(self, offset: int, items: list[schemas.StreamItem]) -> None:
        """The client retries through an outage, so an error here does not end soon."""
        is_refused = is_unsent = False
        try:
            request = operations.append_stream(self.task, {"offset": offset, "items": items})
            if is_refused := run(self.client._call(BLOCKING, request))["closed"]:
                self.warn("the stream is full, or a newer try writes it")
        except Unavailable as error:
            is_unsent = bool(items)
            self.warn(error)
        except Exception as error:
            is_refused = True
            if not (isinstance(error, Rejected) and has_ended(error)):
                self.warn(error)
        with LOCK:
            self.is_sending, self.is_refused = False, is_refused
            if is_refused:
                self.buffer.clear()
                self.count(-self.buffered_bytes)
                self.settled = self.emitted
            elif not is_unsent:  # Otherwise the next request records these items as a gap.
                self.settled = offset + len(items)

    async def flush(self, io: Io, until: float) -> None:
        """Threads and coroutines may share a writer, so they wait by polling."""
        with LOCK:
            self.awaited = awaited = self.emitted
            SENDERS.schedule(self)
        started = time.monotonic()
        while self.settled < awaited and (now := time.monotonic()) < until:
            await io.sleep(min(POLL_SECONDS_MAX, max(POLL_SECONDS_MIN, (now - started) / 4)))


def has_ended(error: Rejected) -> bool:
    return error.status == 401 or error.code == "AttemptEnded"


class Senders:
    """The sending threads. Another one starts only if a writer waits while all are busy."""

    def __init__(self) -> None:
        self.changed = threading.Condition(LOCK)
        self.queue: list[tuple[float, int, Writer]] = []
        """A heap. An entry is out of date unless its time is its writer's `queued_for`."""
        self.numbers = itertools.count()
        self.threads = self.busy = self.buffered_bytes = 0

    def start(self) -> None:
        start_thread(self.work, "stream", STACK_SHARE)
        self.threads += 1

    def schedule(self, writer: Writer) -> None:
        """Queues a writer that has something to send, or moves it forward."""
        if writer.is_sending or writer.settled == writer.emitted:
            return
        if (due := writer.due()) < writer.queued_for:
            heapq.heappush(self.queue, (due, next(self.numbers), writer))
            writer.queued_for = due
            if self.queue[0][2] is writer:
                self.wake()

    def wake(self) -> None:
        if self.busy < self.threads:
            self.changed.notify()
        elif self.threads < THREADS_MAX:
            with contextlib.suppress(RuntimeError):  # The threads that exist do the work.
                self.start()

    def next_writer(self) -> Writer:
        while True:
            if not self.queue:
                self.changed.wait()
            elif (seconds := self.queue[0][0] - time.monotonic()) > 0:
                self.changed.wait(seconds)
            else:
                due, _, writer = heapq.heappop(self.queue)
                if due == writer.queued_for:
                    writer.queued_for = math.inf
                    return writer

    def work(self) -> None:
        while True:
            with LOCK:
                writer = self.next_writer()
                offset, items = writer.take()
                self.busy += 1
                if self.queue:
                    self.wake()
            writer.send(offset, items)
            with LOCK:
                self.busy -= 1
                self.schedule(writer)
            del writer, items  # An idle thread must not keep them in memory.


SENDERS = Senders()


def forget_parent() -> None:
    """A forked child has none of the threads, and one of them may have held the lock."""
    global LOCK, SENDERS
    LOCK = threading.RLock()
    SENDERS = Senders()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=forget_parent)
atexit.register(lambda: run(PROCESS_OUTLET.flush(BLOCKING, math.inf)))


def encode_item(value: object) -> str:
    check_json(value, "emit()", "the value")
    text = encode(value)
    if (size := len(text.encode())) > ITEM_BYTES_MAX:
        raise ValueError(
            f"emit(): the value has {size:,} bytes of JSON, and the limit is {ITEM_BYTES_MAX:,}. "
            "Split it into several items."
        )
    return text


def claim_stream(attempt: Attempt) -> None:
    """A script's programs inherit its variables, and the offsets of a second one would repeat."""
    try:
        os.mkdir(f"{os.environ['PAYLOAD_FILE']}.stream-{attempt._id}-{attempt.attempt}")
    except FileExistsError:
        raise Error("Another process of this task has called emit(). Emit from only one.") from None
    except OSError:
        pass  # A container may mount the payload read-only.


def emit(attempt: Attempt, value: object) -> None:
    attempt._refuse_in_batch("emit()")
    text, outlet = encode_item(value), attempt._outlet
    if not attempt.task_id and is_in_task():
        raise Error(
            "emit() needs the context of a running task. Start a thread with "
            "contextvars.copy_context().run, or pass it bessemer.current()."
        )
    if not attempt._can_report():
        return
    if outlet.pid != os.getpid():
        raise Error("emit() works only in the task's own process. Send the value to that process.")
    if outlet.is_closed:
        raise Error(
            f"emit() was called after task {attempt.task_id} had ended. "
            "Wait for the threads and asyncio tasks that emit before the function returns."
        )
    with LOCK:
        if not (writer := outlet.writer):
            if outlet is PROCESS_OUTLET:
                claim_stream(attempt)
            writer = outlet.writer = Writer(attempt)
    running = RUNNING.get()
    writer.add(text, running[1] if running and running[0].attempt._outlet is outlet else "")

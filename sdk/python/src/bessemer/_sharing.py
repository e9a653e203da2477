"""Lets the workers of one consumer share their requests. No worker waits for a batch to fill."""

from __future__ import annotations

import inspect
import itertools
import threading
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from ._client import LOG
from ._errors import Error, Rejected
from ._io import ASYNCIO, Io
from ._messages import Message, ack_all

# Of one reserve, and of one ack.
MESSAGES_MAX = 100


async def let_others_join(io: Io, count: Callable[[], int]) -> None:
    """Yields to the workers that can run now, for as long as that adds to the batch."""
    before = 0
    while before < count() < MESSAGES_MAX:
        before = count()
        await io.sleep(0)


class FreeWorker:
    def __init__(self, io: Io) -> None:
        self.message: Message | None = None
        self.woken: Any
        if io is ASYNCIO:
            import asyncio

            self.woken = asyncio.Event()
        else:
            self.woken = threading.Event()

    async def wait(self) -> None:
        if inspect.isawaitable(waiting := self.woken.wait()):
            await waiting


class Reserves:
    """The free workers wait in order, and the first one reserves a message for each of them."""

    def __init__(self, reserve: Callable[[Io, int], Awaitable[Sequence[Message]]]) -> None:
        self.reserve, self.lock = reserve, threading.Lock()
        self.free: dict[FreeWorker, None] = {}

    async def take(self, io: Io) -> Message | None:
        """Returns None if this worker's own reserve has found nothing."""
        own = FreeWorker(io)
        leaving = [own]
        try:
            with self.lock:
                is_first = not self.free
                self.free[own] = None
            if not is_first:
                await own.wait()
            if own.message is None:
                await let_others_join(io, self.free.__len__)
                with self.lock:
                    workers = list(itertools.islice(self.free, MESSAGES_MAX))
                for worker, message in zip(workers, await self.reserve(io, len(workers))):
                    worker.message = message
                    leaving.append(worker)
            return own.message
        finally:
            self.leave(leaving)

    def leave(self, workers: Sequence[FreeWorker]) -> None:
        """Wakes these workers, and the one that becomes the first."""
        with self.lock:
            first = next(iter(self.free), None)
            for worker in workers:
                self.free.pop(worker, None)
                worker.woken.set()
            if self.free and first not in self.free:
                next(iter(self.free)).woken.set()


class Acks:
    """A worker that sends an ack also sends those that other workers leave in the meantime.

    Invariant: a worker leaves its ack only while another one is sending, and as one of fewer than
    `waiting_max`.
    """

    def __init__(self, concurrency: int) -> None:
        self.waiting_max, self.lock = min(concurrency, MESSAGES_MAX), threading.Lock()
        self.waiting: list[Message] = []
        self.senders = 0

    async def add(self, io: Io, message: Message) -> None:
        message._is_settled = True
        with self.lock:
            self.waiting.append(message)
            if self.senders and len(self.waiting) < self.waiting_max:
                return
            self.senders += 1
        try:
            await let_others_join(io, lambda: len(self.waiting))
            while batch := self.next_batch():
                await send_acks(io, batch)
        except BaseException:
            with self.lock:
                self.senders -= 1
            raise

    def next_batch(self) -> list[Message]:
        """If it is empty, the caller is no longer a sender."""
        with self.lock:
            batch, self.waiting = self.waiting[:MESSAGES_MAX], self.waiting[MESSAGES_MAX:]
            if not batch:
                self.senders -= 1
            return batch


async def send_acks(io: Io, messages: Sequence[Message]) -> None:
    try:
        await ack_all(io, messages)
    except Error as error:
        if isinstance(error, Rejected) and (half := len(messages) // 2):
            # One lost reservation refuses the whole request.
            await send_acks(io, messages[:half])
            await send_acks(io, messages[half:])
            return
        for message in messages:
            LOG.warning("%r may be delivered again: %s", message, error)

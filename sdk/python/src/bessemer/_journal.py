"""One attempt's view of its run's saved steps and waits, read on first use.

Invariant: no step is running while a wait begins, because the cluster refuses to save a step once
the attempt has an open wait. Threads and coroutines may share a journal, so they wait by polling.
"""

from __future__ import annotations

import hashlib
import re
import sys
import threading
from collections.abc import Callable
from contextvars import ContextVar
from typing import TYPE_CHECKING, NoReturn

from . import _operations as operations
from . import _schemas as schemas
from ._client import Client
from ._context import Attempt
from ._errors import Rejected, StepError
from ._io import BLOCKING, Io
from ._request import Request
from ._saved_steps import SavedSteps
from ._values import SURROGATE

if TYPE_CHECKING:
    from .django._transactions import StepTransactions

# The cluster's limits. They are checked here so that a step which cannot be saved does not run.
STEPS_MAX = 1000
NAME_BYTES_MAX = 255
CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
POLL_SECONDS_MIN, POLL_SECONDS_MAX = 0.001, 0.05
BUSY_SECONDS = 0.5
# Set in the task's function, but not in its hooks, or around an eager submit.
FUNCTION: ContextVar[Journal | None] = ContextVar("bessemer_function", default=None)


class Suspended(BaseException):
    """Unwinds the function at an open wait. `except Exception` does not catch it."""


def check_name(name: object) -> None:
    if not (
        isinstance(name, str)
        and not SURROGATE.search(name)
        and 0 < len(name.encode()) <= NAME_BYTES_MAX
    ):
        raise StepError(
            f"The first argument must be a name of 1 to {NAME_BYTES_MAX} bytes, not {name!r:.80}."
        )
    if CONTROL.search(name):
        raise StepError(f"The name {name!r} has a control character. Remove it.")


async def read_steps(io: Io, client: Client, task: str) -> schemas.ListStepsResponse:
    """The last page of the journal, with the steps of all pages."""
    steps: list[schemas.Step] = []
    previous = None
    while True:
        page = await client._call(io, operations.list_steps(task, previous=previous))
        steps += page["steps"]
        if not (previous := page.get("next")):
            return {**page, "steps": steps}


def uses_django() -> bool:
    """Whether the application has loaded a release of Django that the SDK supports."""
    return "django.db" in sys.modules and sys.modules["django"].VERSION >= (4, 2)


class Journal:
    def __init__(self, attempt: Attempt, *, is_typed: bool = False) -> None:
        self.attempt, self.is_typed = attempt, is_typed
        self.run = ""
        """Empty until the journal has been read."""
        self.saved = SavedSteps(attempt)
        self._client: Client | None = None
        self.used: set[str] = set()
        self.issued: set[object] = set()
        """The calls of `step` that have not returned, including those that are not running yet."""
        self.exclusive: object = None
        """Identifies the call that is reading the journal or beginning a wait."""
        self.open_wait = ""
        self.is_closed = False
        self.unwind: type[BaseException] = Suspended
        self.lock = threading.Lock()
        self.enclosing: list[object] = []
        """Django's `atomic` blocks that were open before the task's function began."""
        self.deferred: dict[str, StepTransactions] = {}
        """The steps that are saved when Django commits, by name."""
        if uses_django():
            from .django._transactions import open_blocks

            self.enclosing = open_blocks()

    @property
    def client(self) -> Client:
        """The attempt creates a new one each time."""
        self._client = self._client or self.attempt.client
        return self._client

    def key(self, name: str) -> str:
        return hashlib.sha256(f"{self.run}\n{name}".encode()).hexdigest()[:32]

    def suspend(self, name: str = "") -> NoReturn:
        self.open_wait, self.attempt.is_suspended = self.open_wait or name, True
        asyncio = sys.modules.get("asyncio")
        if asyncio and asyncio._get_running_loop() and (task := asyncio.current_task()):
            from . import _races  # It imports asyncio.

            _races.ignore_outcome(task)
            _races.unwind(self)
        raise self.unwind from None

    async def until(self, io: Io, proceed: Callable[[], bool]) -> None:
        """Calls `proceed` under the lock until it succeeds."""
        seconds = POLL_SECONDS_MIN
        while True:
            with self.lock:
                if self.attempt.is_suspended:
                    self.suspend()
                if self.is_closed:
                    raise StepError("The task's function has ended. Await its steps before that.")
                if proceed():
                    return
            asyncio = sys.modules.get("asyncio")
            if io is BLOCKING and asyncio and asyncio._get_running_loop():
                raise StepError(
                    "This call would block the event loop of another step or wait. "
                    "Use astep, astep_key, asleep, await_signal or await_tasks."
                )
            await io.sleep(seconds)
            seconds = min(2 * seconds, POLL_SECONDS_MAX)

    def acquire(self, owner: object) -> bool:
        if not self.exclusive:
            self.exclusive = owner
        return self.exclusive is owner

    def release(self, owner: object) -> None:
        if self.exclusive is owner:
            self.exclusive = None

    async def load(self, io: Io) -> None:
        owner = object()
        try:
            await self.until(io, lambda: bool(self.run) or self.acquire(owner))
            if not self.run:
                run = await self.saved.load(io)
                with self.lock:
                    self.run, self.exclusive = run, None
        finally:
            self.release(owner)

    async def take_value(self, io: Io, name: str) -> str:
        """Concurrent steps take turns, so that they share the page that one of them has read."""
        owner = object()
        try:
            await self.until(io, lambda: self.acquire(owner))
            return await self.saved.take(io, name)
        except BaseException:
            self.used.discard(name)  # The caller has not got the value, so it may try again.
            raise
        finally:
            self.release(owner)

    async def claim(self, io: Io, name: str, kind: str) -> schemas.Step | None:
        """Reserves the name for this call, and returns what earlier attempts saved under it."""
        check_name(name)
        if not self.run or self.is_closed or self.attempt.is_suspended:
            await self.load(io)
        with self.lock:
            if name in self.deferred and self.deferred[name].is_rolled_back():
                del self.deferred[name]
                self.used.discard(name)
            if name in self.used:
                raise StepError(
                    f"The step name {name!r} is used twice. In a loop, add the item's id to it."
                )
            rows = self.saved.rows
            row = rows.get(name)
            if row and row["kind"] != kind:
                raise StepError(f"{name!r} is saved as kind {row['kind']}, not {kind}. Rename it.")
            is_near = not row and len(self.used) + len(rows) >= STEPS_MAX
            if is_near and len(self.used.union(rows)) >= STEPS_MAX:
                raise StepError(
                    f"Step {name!r} exceeds the limit of {STEPS_MAX:,} steps and waits. "
                    "Continue in a new task."
                )
            self.used.add(name)
            if row and name in self.saved.values and not self.exclusive:
                return {**row, "value": self.saved.take_held(name)}
        if row and name in self.saved.pages:
            return {**row, "value": await self.take_value(io, name)}
        return row

    async def write(self, io: Io, request: Request[schemas.Step]) -> schemas.Step:
        # A saved step does not run again, so its items must be stored first.
        await self.attempt._outlet.flush(io)
        try:
            row = await self.send(io, request)
        except Rejected as error:
            if error.code == "TaskSuspending":  # The response to an earlier wait was not read.
                self.suspend()
            if error.code in ("StepInvalid", "RunBusy") or error.status in (400, 413):
                raise StepError(f"Cannot save {request.body['name']!r}: {error}") from None
            raise
        if row["state"] == "open":
            self.suspend(row["name"])
        return row

    async def send(self, io: Io, request: Request[schemas.Step]) -> schemas.Step:
        """A reopened wait can run its children again only once the cancelled ones have stopped."""
        while True:
            try:
                return await self.client._call(io, request)
            except Rejected as error:
                if error.code != "TaskGroupBusy":
                    raise
            await io.sleep(BUSY_SECONDS)

    async def drain(self, io: Io) -> None:
        """Lets running steps save their results: `gather` raises without waiting for them."""
        self.is_closed = True
        while self.issued or self.exclusive:
            await io.sleep(POLL_SECONDS_MAX)

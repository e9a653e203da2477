"""Named schedules that a program creates, changes and deletes."""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, TypedDict

from . import _operations as operations
from . import _schemas as schemas
from ._client import Client
from ._context import default_client
from ._errors import Rejected
from ._io import ASYNCIO, BLOCKING, Io, run
from ._options import KINDS, api_fields
from ._request import Request
from ._tasks import Call
from ._values import Duration

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Timing(TypedDict, total=False):
    every: Duration | None
    """Interval between runs, at least 10 seconds. Seconds, a timedelta, or text such as "30s".
    Default: none."""
    cron: str | None
    """Cron expression of five fields, such as "0 6 * * mon", in place of `every`. Default: none."""
    time_zone: str | None
    """Time zone of `cron`, such as "Europe/Berlin". Default: UTC."""
    start_at: datetime | None
    """Earliest run, with a time zone. Default for a new schedule: now."""
    end_at: datetime | None
    """Latest run, with a time zone. Default: no end."""
    runs_max: int | None
    """Total number of runs. Default: unlimited."""
    overlap: Literal["allow", "skip", "replace", "queue"] | None
    """If the previous task has not ended, a run starts anyway (allow), is dropped (skip), cancels
    that task (replace), or waits (queue). Default: allow."""
    catch_up: Literal["one", "never", "all"] | None
    """How many runs that were missed in an outage start late; all is up to 100. Default: one."""


KINDS[Timing] = {
    "every": "duration",
    "cron": "text",
    "time_zone": "text",
    "start_at": "time",
    "end_at": "time",
    "runs_max": "count",
    "overlap": ["allow", "skip", "replace", "queue"],
    "catch_up": ["one", "never", "all"],
}


class Schedule:
    """The schedule with this name, which need not exist yet."""

    def __init__(self, name: str, *, client: Client | None = None) -> None:
        if not (isinstance(name, str) and name):
            raise ValueError(f"A schedule's name must be a non-empty string, not {name!r}")
        self.name, self._client = name, client

    def __repr__(self) -> str:
        return f"Schedule({self.name!r})"

    def set(self, call: Call[object], **timing: Unpack[Timing]) -> None:
        """Creates it, or replaces its definition. It keeps its phase, and stays paused if it is."""
        run(self._set(BLOCKING, call, timing))

    async def aset(self, call: Call[object], **timing: Unpack[Timing]) -> None:
        """Creates it, or replaces its definition. It keeps its phase, and stays paused if it is."""
        await self._set(ASYNCIO, call, timing)

    def status(self) -> schemas.Schedule | None:
        """Its definition, `state`, `runs` and `next_at_ms`. None if it is missing or deleted."""
        return run(self._status(BLOCKING))

    async def astatus(self) -> schemas.Schedule | None:
        """Its definition, `state`, `runs` and `next_at_ms`. None if it is missing or deleted."""
        return await self._status(ASYNCIO)

    def pause(self) -> None:
        """Skips its runs until it is resumed. Its tasks continue."""
        run(self._send(BLOCKING, operations.pause_schedule(self.name)))

    async def apause(self) -> None:
        """Skips its runs until it is resumed. Its tasks continue."""
        await self._send(ASYNCIO, operations.pause_schedule(self.name))

    def resume(self) -> None:
        """Ends a pause. Skipped runs are not repeated."""
        run(self._send(BLOCKING, operations.resume_schedule(self.name)))

    async def aresume(self) -> None:
        """Ends a pause. Skipped runs are not repeated."""
        await self._send(ASYNCIO, operations.resume_schedule(self.name))

    def delete(self) -> None:
        """Cancels its future runs, if it exists. Its tasks continue."""
        run(self._send(BLOCKING, operations.cancel_schedule(self.name), "ScheduleMissing"))

    async def adelete(self) -> None:
        """Cancels its future runs, if it exists. Its tasks continue."""
        await self._send(ASYNCIO, operations.cancel_schedule(self.name), "ScheduleMissing")

    async def _send(self, io: Io, request: Request[Any], expected: str | None = None) -> Any:
        """Returns None for a rejection with the `expected` code."""
        try:
            return await (self._client or default_client())._call(io, request)
        except Rejected as error:
            if error.code != expected:
                raise
            return None

    async def _status(self, io: Io) -> schemas.Schedule | None:
        found = await self._send(io, operations.get_schedule(self.name), "ScheduleMissing")
        return found if found and found["state"] != "cancelled" else None

    async def _set(self, io: Io, call: Call[object], timing: Timing) -> None:
        if not isinstance(call, Call):
            raise TypeError(f"Expected function.call(...), not {type(call).__name__}.")
        if call._key or call._member or call._client not in (None, self._client):
            raise ValueError("A scheduled call cannot have an idempotency_key, member or client.")
        body: Any = {"name": self.name, "task": call._task(), **api_fields(timing, Timing)}
        if not body.keys() & {"every_ms", "cron", "start_at_ms"}:
            raise ValueError("A schedule needs every, cron or start_at.")
        found = await self._status(io)
        if not found or found["state"] == "ended":
            create = operations.create_schedules({"schedules": [body]})
            if await self._send(io, create, "ScheduleNameTaken"):
                return
        await self._send(io, operations.update_schedule(self.name, body))

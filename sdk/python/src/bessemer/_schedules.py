"""Named schedules that a program creates, changes and deletes.

The cluster forgets a schedule a week after its last run. So that `set` does not start it again, a
reference keeps the fingerprint of the definition that `set` last applied. A second one lists
the definitions that imports have applied, so that an earlier release does not restore its own.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping
from datetime import datetime, timedelta, tzinfo
from typing import TYPE_CHECKING, Any, Literal, TypedDict, cast

from . import _operations as operations
from . import _releases
from . import _schemas as schemas
from ._client import Client
from ._context import default_client
from ._errors import ConfigurationError, Error, Rejected
from ._groups import digest
from ._io import ASYNCIO, BLOCKING, Io, run
from ._options import KINDS, api_fields, check_way_in
from ._request import Request
from ._tasks import Call, TaskHandle
from ._values import Duration

if TYPE_CHECKING:
    from uuid import UUID

    from typing_extensions import Unpack

Change = Callable[[Io], Coroutine[Any, Any, None]]

REFERENCE = "bessemer.schedule."
EARLIER, EARLIER_MAX = "/imports", 16
DAY_MS = 86_400_000
# The first is the cluster's maximum, and the second outlasts its memory of an ended schedule.
REMEMBERED_MS, DELETED_MS = 366 * DAY_MS, 8 * DAY_MS
PAGE_SCHEDULES_MAX = 100
# How often in a day one definition can be erased and set again.
ERASURES_MAX = 100
LIVE = ("active", "paused")
DEFAULTS = {"time_zone": "UTC", "overlap": "allow", "catch_up": "one", "delay_ms": 0}
FALLBACKS = {"pool": "default", "timeout_ms": 3_600_000}


class Timing(TypedDict, total=False):
    every: Duration | None
    """Interval between runs, at least 10 seconds. Seconds, a timedelta, or text such as "30s".
    Default: none."""
    cron: str | None
    """Cron expression of five fields, such as "0 6 * * mon", in place of `every`. Default: none."""
    time_zone: str | tzinfo | None
    """Time zone of `cron`: a name such as "Europe/Berlin", or a ZoneInfo. Default: UTC."""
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


def zone_name(zone: tzinfo) -> str:
    # ZoneInfo has the first attribute, and pytz the second.
    if name := getattr(zone, "key", None) or getattr(zone, "zone", None):
        return str(name)
    offset, hour = zone.utcoffset(None), timedelta(hours=1)
    if offset is None or offset % hour:
        raise ValueError(f'time_zone {zone!r} has no name. Use one like ZoneInfo("Asia/Kolkata").')
    # The names of fixed offsets have the opposite sign.
    return f"Etc/GMT{-offset // hour:+}" if offset else "UTC"


def definition(schedule: Mapping[str, Any]) -> dict[str, Any]:
    """The fields of a request or a response that define the schedule, without default values."""
    timing = ("every_ms", "cron", "time_zone", "end_at_ms", "runs_max", "overlap", "catch_up")
    fields = {**schedule.get("task", {}), **{name: schedule.get(name) for name in timing}}
    fields["start_at_ms"] = schedule.get("requested_start_at_ms", schedule.get("start_at_ms"))
    return {
        name: value
        for name, value in fields.items()
        if value is not False and value not in (None, "", DEFAULTS.get(name))
    }


def matches(found: schemas.Schedule, body: Mapping[str, Any]) -> bool:
    """The cluster shows an omitted field as its fallback, so both of them count as the same."""
    stored, wanted = definition(found), definition(body)
    # An update without a start keeps the stored one, and the client adds `accept_unknown` itself.
    implied = FALLBACKS | {name: stored.get(name) for name in ("start_at_ms", "accept_unknown")}
    return {**implied, **stored} == {**implied, **wanted}


def deletion_mark(found: schemas.Schedule | None) -> str:
    return f"deleted {found['id'] if found else ''}"


class ScheduleFilters(TypedDict, total=False):
    key: str | int | UUID
    """Only the schedules whose tasks have this key."""


class Schedule:
    """The schedule with this name, which need not exist yet.

    To manage schedules, the token needs the `read` and `manage` permissions on the project. A token
    from `bessemer token create --client` can also call `Schedule.set`.
    """

    def __init__(self, name: str, *, client: Client | None = None) -> None:
        if not (isinstance(name, str) and name):
            raise ValueError(f"A schedule's name must be a non-empty string, not {name!r}")
        self.name, self._client = name, client

    def __repr__(self) -> str:
        return f"Schedule({self.name!r})"

    def set(self, call: Call[object], **timing: Unpack[Timing]) -> None:
        """Creates the schedule, or replaces its definition. It is safe to call at every start.

        An existing schedule keeps its phase, and stays paused if it is. An unchanged definition
        changes nothing, even after the schedule's last run. Give at least one of `every`, `cron`
        and `start_at`.

        Args:
            call: What each run submits, from `Function.call`. Its arguments can have at most 64
                KiB. As in a submit, an imported function need not be registered yet.

        Raises:
            ValueError: The call has `idempotency_key`, `member`, another `client` or a trace
                context, or the schedule repeats and the call has `once` or `supersede`.
        """
        run(self._set(BLOCKING, call, timing))

    async def aset(self, call: Call[object], **timing: Unpack[Timing]) -> None:
        """Creates the schedule, or replaces its definition. It is safe to call at every start.

        An existing schedule keeps its phase, and stays paused if it is. An unchanged definition
        changes nothing, even after the schedule's last run. Give at least one of `every`, `cron`
        and `start_at`.

        Args:
            call: What each run submits, from `Function.call`. Its arguments can have at most 64
                KiB. As in a submit, an imported function need not be registered yet.

        Raises:
            ValueError: The call has `idempotency_key`, `member`, another `client` or a trace
                context, or the schedule repeats and the call has `once` or `supersede`.
        """
        await self._set(ASYNCIO, call, timing)

    def status(self) -> schemas.Schedule | None:
        """Returns the schedule's definition, `state`, `runs` and `next_at_ms`.

        It returns `None` if the schedule is missing or deleted.
        """
        return run(self._status(BLOCKING))

    async def astatus(self) -> schemas.Schedule | None:
        """Returns the schedule's definition, `state`, `runs` and `next_at_ms`.

        It returns `None` if the schedule is missing or deleted.
        """
        return await self._status(ASYNCIO)

    def pause(self) -> None:
        """Skips the schedule's runs until it is resumed. Its tasks continue."""
        run(self._send(BLOCKING, operations.pause_schedule(self.name)))

    async def apause(self) -> None:
        """Skips the schedule's runs until it is resumed. Its tasks continue."""
        await self._send(ASYNCIO, operations.pause_schedule(self.name))

    def resume(self) -> None:
        """Ends a pause. Skipped runs are not repeated."""
        run(self._send(BLOCKING, operations.resume_schedule(self.name)))

    async def aresume(self) -> None:
        """Ends a pause. Skipped runs are not repeated."""
        await self._send(ASYNCIO, operations.resume_schedule(self.name))

    def run(self) -> TaskHandle[Any]:
        """Submits the schedule's call now, without its `delay`, even if the schedule is paused.

        The planned runs do not change. With `unique`, the handle may be that of an earlier task.

        Raises:
            Rejected: The schedule does not exist, or its `overlap` forbids a second task.
        """
        return run(self._run(BLOCKING))

    async def arun(self) -> TaskHandle[Any]:
        """Submits the schedule's call now, without its `delay`, even if the schedule is paused.

        The planned runs do not change. With `unique`, the handle may be that of an earlier task.

        Raises:
            Rejected: The schedule does not exist, or its `overlap` forbids a second task.
        """
        return await self._run(ASYNCIO)

    def delete(self) -> None:
        """Cancels the schedule's future runs, if it exists. Its tasks continue."""
        run(self._replace(BLOCKING, "deleted", self._delete))

    async def adelete(self) -> None:
        """Cancels the schedule's future runs, if it exists. Its tasks continue."""
        await self._replace(ASYNCIO, "deleted", self._delete)

    async def _send(self, io: Io, request: Request[Any], expected: str | None = None) -> Any:
        """Returns None for a rejection with the `expected` code."""
        try:
            return await (self._client or default_client())._call(io, request)
        except Rejected as error:
            if error.code != expected:
                raise
            return None

    async def _read(self, io: Io) -> schemas.Schedule | None:
        found = await self._send(io, operations.get_schedule(self.name), "ScheduleMissing")
        return cast("schemas.Schedule | None", found)

    async def _status(self, io: Io) -> schemas.Schedule | None:
        found = await self._read(io)
        return found if found and found["state"] != "cancelled" else None

    async def _run(self, io: Io) -> TaskHandle[Any]:
        created = await self._send(io, operations.run_schedule(self.name))
        return TaskHandle(created["id"], client=self._client)

    async def _replace(self, io: Io, fingerprint: str, change: Change) -> None:
        """Applies the change, unless an import would restore a definition that was replaced."""
        if not _releases.is_importing():
            _releases.CHANGES.pop(self.name, None)
            return await change(io)

        async def imported(io: Io) -> list[str]:
            return (await self._recall(io, EARLIER) or "").split()

        async def apply(io: Io) -> None:
            await change(io)
            others = [one for one in await imported(io) if one != fingerprint]
            listed = " ".join([*others[-EARLIER_MAX:], fingerprint])
            await self._remember(io, listed, REMEMBERED_MS, EARLIER)

        is_skipped = fingerprint in (await imported(io))[:-1]
        _releases.remember(self.name, lambda: run(apply(BLOCKING)), is_skipped)
        if not is_skipped:
            await apply(io)

    async def _delete(self, io: Io) -> None:
        await self._send(io, operations.cancel_schedule(self.name), "ScheduleMissing")
        # A schedule that has ended cannot be cancelled, but the next `set` must create it again.
        with contextlib.suppress(Rejected):
            await self._remember(io, deletion_mark(await self._read(io)), DELETED_MS)

    async def _remember(self, io: Io, value: str, ttl_ms: int, suffix: str = "") -> None:
        """Does nothing if the token or the cluster does not allow references, as in eager mode."""
        with contextlib.suppress(Rejected, ConfigurationError):
            body: schemas.PutReferenceRequest = {"value": value, "ttl_ms": ttl_ms}
            await self._send(io, operations.put_reference(REFERENCE + self.name + suffix, body))

    async def _recall(self, io: Io, suffix: str = "") -> str | None:
        request = operations.get_reference(REFERENCE + self.name + suffix)
        try:
            reference = await self._send(io, request)
        except Rejected:
            return None
        return cast("str | None", reference.get("value"))

    async def _set(self, io: Io, call: Call[object], timing: Timing) -> None:
        if not isinstance(call, Call):
            raise TypeError(f"Expected function.call(...), not {type(call).__name__}.")
        if call._key or call._member or call._client not in (None, self._client):
            raise ValueError("A scheduled call cannot have an idempotency_key, member or client.")
        if isinstance(zone := timing.get("time_zone"), tzinfo):
            timing = {**timing, "time_zone": zone_name(zone)}
        task = call._task()
        task.pop("checked_arguments", None)  # A schedule outlives the signature that it has fit.
        body: Any = {"name": self.name, "task": task, **api_fields(timing, Timing)}
        if not body.keys() & {"every_ms", "cron", "start_at_ms"}:
            raise ValueError("A schedule needs every, cron or start_at.")
        check_way_in("Schedule" if body.keys() & {"every_ms", "cron"} else "OneTimeSchedule", task)
        fingerprint = digest(definition(body))
        await self._replace(io, fingerprint, lambda io: self._define(io, body))

    async def _define(self, io: Io, body: Any) -> None:
        found, remembered = await self._read(io), await self._recall(io)
        fingerprint, state = digest(definition(body)), found and found["state"]
        is_same = found is not None and matches(found, body)
        can_end = body.keys() & {"runs_max", "end_at_ms"} or not body.keys() & {"every_ms", "cron"}
        is_remembered = bool(can_end) and remembered == fingerprint
        has_finished = is_remembered or (is_same and remembered != deletion_mark(found))
        if state in LIVE:
            if not (is_same and remembered == fingerprint):
                # An unchanged schedule may have its last run before the update arrives.
                expected = "TimetableInvalid" if is_same else None
                await self._send(io, operations.update_schedule(self.name, body), expected)
        elif state == "cancelled" or not has_finished:
            await self._create(io, body, found and found["id"])
        if can_end or remembered != fingerprint:
            await self._remember(io, fingerprint, REMEMBERED_MS)

    async def _create(self, io: Io, body: Any, predecessor: object) -> None:
        for _ in range(ERASURES_MAX + 1):
            # Processes that start together share the key. The name alone would not stop a second
            # schedule, because the first one may end at once.
            key = f"schedule-{digest([predecessor, body])}"
            create = operations.create_schedules({"schedules": [body]}, key)
            if not (created := await self._send(io, create, "ScheduleNameTaken")):
                await self._send(io, operations.update_schedule(self.name, body))
                return
            if await self._read(io):
                return
            predecessor = created["ids"][0]  # The key has found a schedule that was erased since.
        raise Error(
            f"The schedule {self.name} was erased over {ERASURES_MAX} times in a day. "
            "Use another name."
        )


async def erase_schedule(io: Io, client: Client, found: schemas.Schedule) -> bool:
    """Deletes the schedule with its payload. Returns False if it was already gone."""
    schedule = Schedule(found.get("name") or found["id"], client=client)
    # Otherwise the next `set` would take it for one that has had its last run.
    if found["state"] in LIVE and await schedule._recall(io):
        await schedule._remember(io, deletion_mark(None), DELETED_MS)
    request = operations.delete_schedule(found["id"])
    return await schedule._send(io, request, "ScheduleMissing") is not None


async def read_schedules(io: Io, client: Client, key: str | None) -> list[schemas.Schedule]:
    """Includes the cancelled ones. The project's quota of schedules bounds the list."""
    found: list[schemas.Schedule] = []
    previous = None
    while True:
        request = operations.list_schedules(key=key, previous=previous, per_page=PAGE_SCHEDULES_MAX)
        page = await client._call(io, request)
        found += page["schedules"]
        if not (previous := page.get("next")):
            return found


async def listed_schedules(
    io: Io, client: Client | None, filters: ScheduleFilters
) -> list[schemas.Schedule]:
    for name, value in filters.items():
        if name != "key":
            raise TypeError(f"Unknown filter {name!r}. The only filter is key.")
        if value is None or value == "":
            raise ValueError(f"The filter key cannot be {value!r}.")
    key = str(filters["key"]) if filters else None
    found = await read_schedules(io, client or default_client(), key)
    return [one for one in found if one["state"] != "cancelled"]


def list_schedules(
    *, client: Client | None = None, **filters: Unpack[ScheduleFilters]
) -> Iterator[schemas.Schedule]:
    """Yields the project's schedules, oldest first, each as `Schedule.status` returns it.

    The token needs the permission `read`.

    Raises:
        ValueError: The key is empty or `None`. Ignoring it would list the schedules of other keys.
    """
    return iter(run(listed_schedules(BLOCKING, client, filters)))


async def alist_schedules(
    *, client: Client | None = None, **filters: Unpack[ScheduleFilters]
) -> AsyncIterator[schemas.Schedule]:
    """Yields the project's schedules, oldest first, each as `Schedule.status` returns it.

    The token needs the permission `read`.

    Raises:
        ValueError: The key is empty or `None`. Ignoring it would list the schedules of other keys.
    """
    for schedule in await listed_schedules(ASYNCIO, client, filters):
        yield schedule

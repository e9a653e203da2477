"""Sends rows to the cluster, and records in the table what became of them."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from .. import _operations as operations
from .. import _schemas as schemas
from .._client import LOG, Client
from .._errors import Error, Rejected, Unavailable
from .._io import Io
from .._request import Request
from ._format import KEY_PREFIX, Row, age_delay, age_request, checked_body, now_ms, stored_requests
from ._table import Table

# The cluster forgets the key of a deleted row after 10 minutes.
READ_AGE_SECONDS_MAX = 60
RETRY_MS = 10_000
REFUSED_MS_MIN, REFUSED_MS_MAX = 5_000, 600_000
REPORT_KEYS_MAX = 1000
BATCH_ROWS_MAX, BATCH_BYTES_MAX = 250, 512 << 10
# Refusals of the sender, which say nothing about the row. An empty code is that of a proxy.
SENDER_ERRORS = {"", "Unauthorized", "ProjectMissing", "TlsRequired", "AttemptEnded"}

Send = Callable[[Request[Any]], Awaitable[Any]]


class Outcome(NamedTuple):
    row: Row
    keys: Sequence[str] = ()
    """The row's idempotency keys, if it is sent."""
    error: str = ""
    is_refusal: bool = False

    @property
    def is_outage(self) -> bool:
        return bool(self.error) and not self.is_refusal


class Deadline:
    """Until when the rows that are read next may be sent."""

    def __init__(self, seconds: float = READ_AGE_SECONDS_MAX) -> None:
        # The monotonic clock stands still while the machine is suspended.
        self.monotonic, self.wall = time.monotonic() + seconds, time.time() + seconds

    def seconds_left(self) -> float:
        return min(self.monotonic - time.monotonic(), self.wall - time.time())


async def send_aged(send: Send, requests: Sequence[Request[Any]], row: Row) -> None:
    """For a row of version 1 or 2."""
    for request in requests:
        try:
            if age_request(request, row):
                await send(request)
        except Rejected as error:
            # The cluster remembers only applied requests, and an earlier try had another delay.
            if error.code != "RetryKeyMismatch":
                raise


async def send_matching(send: Send, request: Request[Any]) -> Any:
    """A direct submit with the caller's key lacks `accept_unknown` if its function exists."""
    try:
        return await send(request)
    except Rejected as error:
        has_key = request.body["outbox"].get("caller_key")
        has_flag = any(task.get("accept_unknown") for task in request.tasks())
        if not (error.code == "RetryKeyMismatch" and has_key and has_flag):
            raise
    tasks = [{**task, "accept_unknown": False} for task in request.tasks()]
    return await send(replace(request, body={**request.body, "tasks": tasks}))


async def send_unchanged(send: Send, requests: Sequence[Request[Any]]) -> None:
    first = requests[0]
    for request in requests:
        try:
            await send_matching(send, request)
        except Rejected as error:
            if error.code != "TaskGroupClosed" or request is first:
                raise
            # A repeated creation returns the group as it is now, and needs no further permission.
            if (await send_matching(send, first))["group"]["state"] != "cancelled":
                raise
            return


async def send_row(io: Io, client: Client, row: Row, deadline: Deadline, seconds: float) -> Outcome:
    """`seconds` bounds each request."""

    async def send(request: Request[Any]) -> Any:
        if (left := min(seconds, deadline.seconds_left())) <= 0:
            raise Unavailable("The time for sending the row is over.")
        return await client._call(io, request, time.monotonic() + left)

    try:
        requests = stored_requests(row)
        if row.version < 3:
            await send_aged(send, requests, row)
        else:
            await send_unchanged(send, requests)
    except Rejected as error:
        text = f"{error.code}: {error}".removeprefix(": ")
        return Outcome(row, error=text, is_refusal=error.code not in SENDER_ERRORS)
    except Error as error:
        return Outcome(row, error=str(error))
    except ValueError as error:
        return Outcome(row, error=str(error), is_refusal=True)
    except (TypeError, RecursionError) as error:
        return Outcome(row, error=f"The row is damaged: {error}", is_refusal=True)
    return Outcome(row, [str(request.idempotency_key) for request in requests])


def batch_item(row: Row) -> dict[str, Any] | None:
    """None for a row that is sent alone: a group, or a large, damaged or old expiring row."""
    try:
        request, *others = checked_body(row)
        is_traced = (trace := request.get("trace")) and any(trace.values())
        if others or is_traced or request["path"] != "tasks" or len(row.body) > BATCH_BYTES_MAX:
            return None
        tasks = request["body"]["tasks"]
        if row.version >= 3:
            origin = request["body"]["outbox"]
            return {"key": KEY_PREFIX + row.id, "tasks": list(tasks), "outbox": origin}
        for task in tasks:
            if task.get("expires_ms") is not None:
                return None
            if task.get("delay_ms"):
                age_delay(task, row)
    except (ValueError, TypeError, RecursionError):
        return None
    return {"key": KEY_PREFIX + row.id, "tasks": list(tasks)}


async def send_batched(
    io: Io, client: Client, rows: Sequence[Row], deadline: Deadline, seconds: float
) -> list[Outcome]:
    """Sends plain submits in few requests, and returns those that are known to be applied.

    The caller sends the others alone, which also finds out why one is refused.
    """
    batches: list[list[tuple[Row, Any]]] = []
    size = 0
    for row in rows:
        if not row.refused and (item := batch_item(row)):
            size += len(row.body)
            if not batches or size > BATCH_BYTES_MAX or len(batches[-1]) == BATCH_ROWS_MAX:
                batches.append([])
                size = len(row.body)
            batches[-1].append((row, item))
    sent = []
    for batch in batches:
        if (left := min(seconds, deadline.seconds_left())) <= 0:
            break
        request = operations.send_outbox_rows({"submits": [item for _, item in batch]})
        try:
            applied = set((await client._call(io, request, time.monotonic() + left))["applied"])
        except Error:
            break
        sent += [Outcome(row, [item["key"]]) for row, item in batch if item["key"] in applied]
    return sent


def settle(table: Table, outcomes: Sequence[Outcome]) -> list[str]:
    """Deletes the sent rows, and postpones the others. Returns the keys to release."""
    if sent := [one.row.id for one in outcomes if not one.error]:
        table.delete(sent)
    for row, _, error, is_refusal in outcomes:
        if is_refusal:
            doublings = min(max(row.tries + 1, 0), 10) if isinstance(row.tries, int) else 0
            wait_ms = min(REFUSED_MS_MIN << doublings, REFUSED_MS_MAX)
            table.record_failure(row.id, error, True, now_ms() + wait_ms)
            if not row.refused:
                LOG.error("Outbox row %s is refused, and will be tried again. %s", row.id, error)
        elif error:
            table.record_failure(row.id, error, False, now_ms() + RETRY_MS)
    return [key for one in outcomes for key in one.keys]


async def report(io: Io, client: Client, body: schemas.ReportOutboxRequest, seconds: float) -> None:
    await client._call(io, operations.report_outbox(body), time.monotonic() + seconds)


async def release(io: Io, client: Client, keys: Sequence[str], seconds: float) -> None:
    """After a failure, the keys expire by themselves."""
    with contextlib.suppress(Error):
        for start in range(0, len(keys), REPORT_KEYS_MAX):
            some = list(keys[start : start + REPORT_KEYS_MAX])
            await report(io, client, {"deleted_keys": some}, seconds)

"""The format of a row: how requests are stored, which are allowed, and how they age."""

from __future__ import annotations

import json
import os
import threading
import time
from collections.abc import Sequence, Set
from typing import Any, NamedTuple

from .._batches import batch_key
from .._client import LOG, header_value
from .._context import Attempt
from .._options import check_way_in
from .._request import Request, segment
from .._task_options import OUTBOX_FIELDS

VERSION = 3
VERSIONS = (1, 2, VERSION)
KEY_PREFIX = "bessemer-outbox:"

NEW_TASK_FIELDS = {"code", "payload", *OUTBOX_FIELDS}
MEMBER_FIELDS = {*NEW_TASK_FIELDS, "name"}
GROUP_FIELDS = {
    *("name", "tasks", "seal", "callback_on_success"),
    *("then", "then_payload", "then_inherited_key", "then_accept_unknown"),
}


class Row(NamedTuple):
    """A row of the table `bessemer_outbox`. Times are milliseconds since the Unix epoch."""

    id: str
    """The id of the row, which is also the idempotency key of its requests."""
    version: int
    """The version of the row's format."""
    project: str
    """The id of the project that the row is for."""
    reference: str | None
    """The task's early id or reference, if the writer needs to find the row by it."""
    created_ms: int
    """When the row was written."""
    due_ms: int
    """When a sweeper may next send it."""
    tries: int
    """The number of failed tries."""
    refused: bool
    """Whether the cluster has refused the row."""
    error: str
    """Why the last try failed."""
    body: str
    """The requests, as JSON."""


def now_ms() -> int:
    return int(time.time() * 1000)


class Clock:
    """Microseconds since the Unix epoch, which increase strictly within this process."""

    def __init__(self) -> None:
        self.last_us, self.lock = 0, threading.Lock()

    def next_us(self) -> int:
        with self.lock:
            self.last_us = max(time.time_ns() // 1000, self.last_us + 1)
            return self.last_us


CLOCK = Clock()
if hasattr(os, "register_at_fork"):
    # Another thread may have held the lock.
    os.register_at_fork(after_in_child=lambda: setattr(CLOCK, "lock", threading.Lock()))


def with_inherited_key(body: dict[str, Any], key: str) -> dict[str, Any]:
    tasks = [one if one.get("key") else {**one, "inherited_key": key} for one in body["tasks"]]
    return {**body, "tasks": tasks, **({"then_inherited_key": key} if body.get("then") else {})}


def new_row(
    project: str, requests: Sequence[Request[Any]], writer: Attempt, caller_key: str | None
) -> Row:
    """Raises ValueError for a request that a sender would refuse."""
    written_at_us, stored = CLOCK.next_us(), []
    for index, one in enumerate(requests):
        origin: dict[str, Any] = {"written_at_us": written_at_us}
        if writer._id:
            origin["writer"] = writer._id
        if caller_key:  # The same text as in the header of a direct submit.
            origin["caller_key"] = header_value(batch_key(caller_key, index))
        body = with_inherited_key(one.body, writer.key) if writer.key else one.body
        trace = {"trace": one.trace} if one.trace else {}
        stored.append({"path": one.path[1:], "body": {**body, "outbox": origin}, **trace})
    check_requests(stored, VERSION)
    early_ids = [task["early_id"] for one in requests for task in one.tasks() if "early_id" in task]
    reference = early_ids[0] if len(early_ids) == 1 else None
    # ASCII fits a database with any character set.
    text = json.dumps({"requests": stored}, separators=(",", ":"))
    id, now = os.urandom(16).hex(), now_ms()
    return Row(id, VERSION, project, reference, now, now, 0, False, "", text)


def check_fields(value: object, allowed: Set[str], place: str = "") -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ValueError(f"The row is damaged: it has a {type(value).__name__} for an object.")
    if value.keys() <= allowed:
        return value
    for name, field in value.items():
        if name not in allowed and field is not None:
            raise ValueError(f"An outbox does not take {name!r}{place}.")
    return value


def check_requests(stored: Sequence[Any], version: int) -> None:
    """A sender's token may have more rights than the table's writers, so this is an allowlist."""
    members_path, added = None, {"outbox"} if version >= 3 else set()
    for index, request in enumerate(stored):
        check_fields(request, {"path", "body", "trace"}, " in a request")
        if trace := request.get("trace"):
            check_fields(trace, {"traceparent", "tracestate"}, " in trace")
            if not all(isinstance(value, str) for value in trace.values() if value is not None):
                raise ValueError("The row is damaged: a trace header is not a string.")
        path, body = request["path"], request["body"]
        if path == "tasks":
            check_fields(body, {"tasks", *added}, " in a submit")
        elif path == "task-groups" and index == 0:
            check_fields(body, GROUP_FIELDS | added, " in a group")
            place = " in a group's callback"
            callback = check_fields(body.get("then") or {}, {"code", "pool", "task"}, place)
            check_fields(callback.get("task") or {}, NEW_TASK_FIELDS, place)
            members_path = f"task-groups/{segment(body.get('name') or '')}/members"
        elif members_path and path == members_path:
            check_fields(body, {"tasks", "seal", *added}, " in a group")
        else:
            raise ValueError(f"An outbox only submits tasks, and does not take the path {path!r}.")
        if added:
            check_fields(body["outbox"], {"written_at_us", "writer", "caller_key"}, " in outbox")
        for task in body["tasks"] if path == "tasks" else ():
            check_fields(task, NEW_TASK_FIELDS)
        for task in () if path == "tasks" else body.get("tasks") or ():
            check_way_in("Member", check_fields(task, MEMBER_FIELDS, " on a member of a group"))


def checked_body(row: Row) -> list[dict[str, Any]]:
    """The row's `requests`. Raises ValueError for a bad row."""
    try:
        stored: list[dict[str, Any]] = json.loads(row.body)["requests"]
        check_requests(stored, row.version)
    except (LookupError, TypeError, AttributeError, RecursionError, json.JSONDecodeError) as error:
        raise ValueError(f"The row is damaged: {type(error).__name__}: {error}") from None
    if not stored:
        raise ValueError("The row is damaged: it has no request.")
    return stored


def stored_requests(row: Row) -> list[Request[Any]]:
    """The requests as they were written, with their keys. Raises ValueError for a bad row."""
    stored, key = checked_body(row), KEY_PREFIX + row.id
    return [
        Request(
            "POST",
            f"/{one['path']}",
            one["body"],
            idempotency_key=f"{key}:{index}" if len(stored) > 1 else key,
            trace={name: value for name, value in (one.get("trace") or {}).items() if value},
        )
        for index, one in enumerate(stored)
    ]


def age_delay(task: dict[str, Any], row: Row) -> None:
    task["delay_ms"] = max(0, task["delay_ms"] - max(0, now_ms() - row.created_ms))


def age_request(request: Request[Any], row: Row) -> bool:
    """Counts its times from the row's creation. Returns False if all its tasks have expired.

    It is for rows before version 3. For later ones, the cluster does this.
    """
    age_ms, tasks = max(0, now_ms() - row.created_ms), []
    for task in request.tasks():
        if task.get("delay_ms"):
            age_delay(task, row)
        if task.get("expires_ms") is not None:
            task["expires_ms"] -= age_ms
            if task["expires_ms"] <= 0:
                LOG.warning("A task of %s has expired in outbox row %s.", task.get("code"), row.id)
                continue
        tasks.append(task)
    has_expired = bool(request.tasks()) and not tasks
    request.body["tasks"] = tasks
    return not has_expired

"""The format of a row: how requests are stored, which are allowed, and how they age."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Sequence, Set
from typing import Any, NamedTuple

from .._client import LOG
from .._request import Request, segment

VERSIONS = (1, 2)
# Only a row with one of these or an inherited key has version 2.
NEWER_FIELDS = {"early_id", "checked_arguments", "supersede", "cost", "limit_costs"}
KEY_PREFIX = "bessemer-outbox:"

TASK_FIELDS = {
    *("code", "payload", "priority", "timeout_ms", "delay_ms", "pool", "label", "key"),
    *("traceparent", "tracestate", "accept_unknown", "inherited_key"),
    *("checked_arguments", "cost", "limit_costs"),
}
SINGLE_FIELDS = {*TASK_FIELDS, "expires_ms", "unique", "supersede", "once", "reference", "early_id"}
MEMBER_FIELDS = {*TASK_FIELDS, "name"}
GROUP_FIELDS = {
    *("name", "tasks", "seal"),
    *("then", "then_payload", "then_inherited_key", "callback_on_success"),
}
UNORDERED = (
    "Rows are sent in any order, so a late one could overwrite newer arguments. "
    "To let the newest job win, use supersede."
)
REASONS = {
    "replace": UNORDERED,
    "delay_max": UNORDERED,
    "expires": "Leaving an expired member out would change the group's results.",
    "idempotency_key": "The row's id is the key. Use once or unique to merge separate submits.",
    "client": "A sweeper sends with its own client. Set the default with bessemer.configure().",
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


class NotCarried(ValueError):
    """A row cannot hold this field, although a direct submit may."""


def not_allowed(name: str, place: str = "") -> NotCarried:
    name = name.removesuffix("_ms")
    return NotCarried(f"An outbox does not take {name!r}{place}. {REASONS.get(name, '')}".strip())


def with_inherited_key(body: dict[str, Any], key: str) -> dict[str, Any]:
    tasks = [one if one.get("key") else {**one, "inherited_key": key} for one in body["tasks"]]
    return {**body, "tasks": tasks, **({"then_inherited_key": key} if body.get("then") else {})}


def new_row(project: str, requests: Sequence[Request[Any]], key: str | None = None) -> Row:
    """`key` is that of the writing task. Raises NotCarried for a request that a sender refuses."""
    bodies = [with_inherited_key(one.body, key) if key else one.body for one in requests]
    tasks = [task for request in requests for task in request.tasks()]
    early_ids = [task["early_id"] for task in tasks if "early_id" in task]
    is_newer = any(task.keys() & NEWER_FIELDS for task in tasks)
    version = 1 if bodies == [one.body for one in requests] and not is_newer else 2
    reference = early_ids[0] if len(early_ids) == 1 else None
    stored = [
        {"path": one.path[1:], "body": body, **({"trace": one.trace} if one.trace else {})}
        for one, body in zip(requests, bodies)
    ]
    check_requests(stored)
    # ASCII fits a database with any character set.
    body = json.dumps({"requests": stored}, separators=(",", ":"))
    now = now_ms()
    id = os.urandom(16).hex()
    return Row(id, version, project, reference, now, now, 0, False, "", body)


def check_fields(value: object, allowed: Set[str], place: str = "") -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ValueError(f"The row is damaged: it has a {type(value).__name__} for an object.")
    if value.keys() <= allowed:
        return value
    for name, field in value.items():
        # `replace=False` is the default.
        if name not in allowed and field is not None and (name, field) != ("replace", False):
            raise not_allowed(name, place)
    return value


def check_requests(stored: Sequence[Any]) -> None:
    """A sender's token may have more rights than the table's writers, so this is an allowlist."""
    members_path = None
    for index, request in enumerate(stored):
        check_fields(request, {"path", "body", "trace"}, " in a request")
        if trace := request.get("trace"):
            check_fields(trace, {"traceparent", "tracestate"}, " in trace")
            if not all(isinstance(value, str) for value in trace.values() if value is not None):
                raise ValueError("The row is damaged: a trace header is not a string.")
        path, body = request["path"], request["body"]
        if path == "tasks":
            check_fields(body, {"tasks"}, " in a submit")
        elif path == "task-groups" and index == 0:
            check_fields(body, GROUP_FIELDS, " in a group")
            check_fields(body.get("then") or {}, {"code", "pool"}, " in a group's callback")
            members_path = f"task-groups/{segment(body.get('name') or '')}/members"
        elif members_path and path == members_path:
            check_fields(body, {"tasks", "seal"}, " in a group")
        else:
            raise ValueError(f"An outbox only submits tasks, and does not take the path {path!r}.")
        for task in body["tasks"] if path == "tasks" else ():
            check_fields(task, SINGLE_FIELDS)
        for task in () if path == "tasks" else body.get("tasks") or ():
            check_fields(task, MEMBER_FIELDS, " on a member of a group")


def checked_body(row: Row) -> list[dict[str, Any]]:
    """The row's `requests`. Raises ValueError for a bad row."""
    try:
        stored: list[dict[str, Any]] = json.loads(row.body)["requests"]
        check_requests(stored)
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
    """Counts its times from the row's creation. Returns False if all its tasks have expired."""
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

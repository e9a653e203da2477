"""Django's `TaskResult`, for a task and its retries."""

from __future__ import annotations

import re
from datetime import datetime, timezone
from typing import Any

from django.conf import settings

from .. import Rejected, TaskHandle
from .. import _operations as operations
from .. import _schemas as schemas
from .._context import default_client
from .._io import BLOCKING, run
from .._tasks import next_try
from ..outbox._work import EARLY_ID_PREFIX
from ._api import Api, api_of

# A result from the SDK of 0.5.0 may have an id with this prefix, which is its task's reference.
REFERENCE_PREFIX = "django-"
# The cluster truncates long messages.
MESSAGE_COMPARED_LENGTH = 1000

STATUSES = {
    **dict.fromkeys(("delayed", "waiting"), "READY"),
    **dict.fromkeys(("preparing", "running"), "RUNNING"),
    "complete": "SUCCESSFUL",
}


def is_early_id(id: str) -> bool:
    """Whether the id was chosen before the submit, so that its task may not exist yet."""
    pattern = f"{EARLY_ID_PREFIX}[0-9a-f]{{22}}|{REFERENCE_PREFIX}[0-9a-f]{{32}}"
    return bool(re.fullmatch(pattern, id))


def new_result(task: Any, id: str, args: Any, kwargs: Any) -> Any:
    times = dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at"))
    base = api_of(task).base
    return base.TaskResult(
        task=task,
        id=id,
        status=base.TaskResultStatus.READY,
        args=args,
        kwargs=kwargs,
        backend=task.backend,
        errors=[],
        worker_ids=[],
        **times,
    )


def update(result: Any, status: str, **fields: object) -> None:
    """The class is frozen, but Django's own backends change it too."""
    fields["status"] = api_of(result.task).base.TaskResultStatus(status)
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def read_tries(api: Api, id: str) -> list[schemas.Task]:
    """Oldest first. Raises TaskResultDoesNotExist."""
    client, tries = default_client(), list[schemas.Task]()
    following = id if id.isascii() and id.isalnum() else None
    try:
        if id.startswith(REFERENCE_PREFIX) and is_early_id(id):
            newest = run(client._call(BLOCKING, operations.get_reference(id))).get("task")
            following = newest.get("original", newest["id"]) if newest else None
        while following:
            tries.append(run(client._call(BLOCKING, operations.get_task(following))))
            following = next_try(tries[-1])
    except Rejected as error:
        if error.code != "TaskMissing":
            raise
    if following or not tries:
        raise api.exceptions.TaskResultDoesNotExist(id)
    return tries


def time_of(ms: int | None) -> datetime | None:
    zone = timezone.utc if settings.USE_TZ else None
    return datetime.fromtimestamp(ms / 1000, zone) if ms else None


def class_path(name: str, message: str, traceback: str) -> str:
    """Only the traceback has the module of the class, in the line that precedes the message."""
    # The lines of the outermost exception group have this prefix. Its members are indented further.
    text = re.sub(r"(?m)^  \| ?", "", traceback)
    lines = list(re.finditer(rf"(?m)^((?:[\w<>]+\.)*){re.escape(name)}(?:: |:?$)", text))
    # A message may quote such a line. A SyntaxError is printed with another text than its message.
    start = message[:MESSAGE_COMPARED_LENGTH] or "\n"
    own = [line for line in lines if text.startswith(start, line.end())] or lines
    return ((own[-1][1] if own else "") or "builtins.") + name


def error_of(base: Any, task: schemas.Task) -> Any:
    error = task.get("error")
    if not error:
        text = f"{task['state']}: {task['message']}"
        return base.TaskError(exception_class_path="bessemer.TaskFailed", traceback=text)
    path = class_path(error["type"], error["message"], error["traceback"])
    return base.TaskError(exception_class_path=path, traceback=error["traceback"])


def apply_tries(result: Any, tries: list[schemas.Task]) -> None:
    first, last = tries[0], tries[-1]
    base = api_of(result.task).base
    attempts = [attempt for one in tries for attempt in one.get("attempts", ())]
    starts = [attempt["assigned_at_ms"] for attempt in attempts]
    update(
        result,
        STATUSES.get(last["state"], "FAILED"),
        enqueued_at=time_of(first["created_at_ms"]),
        started_at=time_of(min(starts, default=None)),
        last_attempted_at=time_of(max(starts, default=None)),
        finished_at=time_of(last.get("ended_at_ms")),
        errors=[error_of(base, one) for one in tries if one["state"] not in STATUSES],
        worker_ids=[attempt["runner"] for attempt in attempts],
        _return_value=TaskHandle(last["id"]).result(30) if last["state"] == "complete" else None,
    )

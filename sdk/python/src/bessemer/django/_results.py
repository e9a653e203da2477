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
from ._api import base, exceptions

STATUSES = {
    **dict.fromkeys(("delayed", "waiting"), "READY"),
    **dict.fromkeys(("preparing", "running"), "RUNNING"),
    "complete": "SUCCESSFUL",
}


def new_result(task: Any, id: str, args: Any, kwargs: Any) -> Any:
    times = dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at"))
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
    for name, value in {**fields, "status": base.TaskResultStatus(status)}.items():
        object.__setattr__(result, name, value)


def read_tries(id: str) -> list[schemas.Task]:
    """Oldest first. Raises TaskResultDoesNotExist."""
    client, tries = default_client(), list[schemas.Task]()
    following = id if id.isascii() and id.isalnum() else None
    try:
        while following:
            tries.append(run(client._call(BLOCKING, operations.get_task(following))))
            following = next_try(tries[-1])
    except Rejected as error:
        if error.code != "TaskMissing":
            raise
    if following or not tries:
        raise exceptions.TaskResultDoesNotExist(id)
    return tries


def time_of(ms: int | None) -> datetime | None:
    zone = timezone.utc if settings.USE_TZ else None
    return datetime.fromtimestamp(ms / 1000, zone) if ms else None


def error_of(task: schemas.Task) -> Any:
    error = task.get("error")
    if not error:
        text = f"{task['state']}: {task['message']}"
        return base.TaskError(exception_class_path="bessemer.TaskFailed", traceback=text)
    # Only the traceback has the module of the class.
    name, text = error["type"], error["traceback"]
    modules = re.findall(rf"^([\w.<>]+\.)?{re.escape(name)}(?::|$)", text, re.MULTILINE)
    module = "".join(modules[-1:]) or "builtins."
    return base.TaskError(exception_class_path=module + name, traceback=text)


def apply_tries(result: Any, tries: list[schemas.Task]) -> None:
    first, last = tries[0], tries[-1]
    attempts = [attempt for one in tries for attempt in one.get("attempts", ())]
    starts = [attempt["assigned_at_ms"] for attempt in attempts]
    update(
        result,
        STATUSES.get(last["state"], "FAILED"),
        enqueued_at=time_of(first["created_at_ms"]),
        started_at=time_of(min(starts, default=None)),
        last_attempted_at=time_of(max(starts, default=None)),
        finished_at=time_of(last.get("ended_at_ms")),
        errors=[error_of(one) for one in tries if one["state"] not in STATUSES],
        worker_ids=[attempt["runner"] for attempt in attempts],
        _return_value=TaskHandle(last["id"]).result(30) if last["state"] == "complete" else None,
    )

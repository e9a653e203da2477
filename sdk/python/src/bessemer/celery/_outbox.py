"""Publishes through Django's outbox, for the option `outbox` of `install`."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from .._context import default_client, running_attempt
from .._request import Request
from . import _state

ON_COMMIT: ContextVar[bool] = ContextVar("bessemer_celery_on_commit", default=False)


def mode(app: Any) -> str | None:
    installed = _state.options(app)
    return installed.outbox if installed else None


@functools.cache
def patch_on_commit() -> None:
    """Applications without the option are not affected."""
    from celery.contrib.django.task import DjangoTask

    def patched(plain: Callable[..., None], publish: str) -> Callable[..., Any]:
        @functools.wraps(plain)
        def on_commit(task: Any, /, *args: Any, **kwargs: Any) -> Any:
            app = task.app
            if not mode(app) or app.conf.task_always_eager or _state.stays_in_process(app):
                return plain(task, *args, **kwargs)
            with _state.setting(ON_COMMIT, True):
                return getattr(task, publish)(*args, **kwargs)

        return on_commit

    DjangoTask.delay_on_commit = patched(DjangoTask.delay_on_commit, "delay")
    DjangoTask.apply_async_on_commit = patched(DjangoTask.apply_async_on_commit, "apply_async")


def takes(app: Any, tasks: list[Any]) -> bool:
    """Whether these tasks go through the outbox."""
    # A retry or a replacement ends its task with an exception, which rolls a transaction back.
    if not mode(app) or _state.ONCE.get() or any("retry_of" in task for task in tasks):
        return False
    if ON_COMMIT.get() or mode(app) != "all":
        return ON_COMMIT.get()
    from django.db import connection

    from ..django._commits import open_connections

    # Outside a transaction, a task outlasts outages by itself, and an event loop has no database.
    is_in_transaction = connection.in_atomic_block or open_connections()
    return bool(is_in_transaction) or not (running_attempt() or is_in_event_loop())


def is_in_event_loop() -> bool:
    try:
        return bool(asyncio.get_running_loop())
    except RuntimeError:
        return False


def write(request: Request[Any]) -> None:
    from ..django._submits import write_row
    from ..outbox._limits import check_limits
    from ..outbox._work import Prepared

    check_limits([request])
    write_row(Prepared([request], None, False), default_client(), None)

"""The options of an installed application, the running call, and the values for `NewTask.once`."""

from __future__ import annotations

import contextlib
import math
import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, TypeVar

from .._client import Client
from .._context import ATTEMPT, Attempt, default_client
from .._io import BLOCKING, run
from .._request import Request

T = TypeVar("T")

DISABLED = "BESSEMER_CELERY_DISABLED"
PAGE_SIZE = 100


@dataclass(frozen=True)
class Options:
    """The arguments of `install`."""

    results: bool | None = None
    rerun_lost: bool = False
    priorities: str | None = None
    outbox: str | None = None


@dataclass(frozen=True)
class Successor:
    """A task that was published, and is not submitted yet."""

    app: Any
    task: dict[str, Any]
    request: bytes
    """The body of the request that submits it."""


@dataclass
class Call:
    """One run of a Celery task."""

    id: str
    """Celery's id."""
    task_id: str
    """The id in the cluster."""
    original_id: str = ""
    """The `task_id` of the first try."""
    name: str = ""
    retries: int = 0
    is_referenced: bool = True
    """Whether `id` is the task's reference. A task from a schedule or the CLI has none."""
    options: dict[str, Any] = field(default_factory=dict)
    """The fields of NewTask from its option `bessemer`, which a retry keeps."""
    result: Any = None
    """The task's result in the cluster, as bytes or a JSON value. The backend sets it."""
    is_first_run: bool = False
    """Whether it is neither a retry nor a further attempt, so it has had no outcome before."""
    is_superseded: bool = False
    """Whether it has published a retry or a replacement with the same `id`."""
    is_replaced: bool | None = False
    """The result of `_replacement.has_begun`. It is None in a rerun until that has read it."""
    is_in_replacement: bool = False
    """Whether it belongs to the replacement of another task, whose `id` it may have."""
    has_ended: bool = False
    """Whether the task is over, and another one is reporting its abort."""
    offer: Mapping[str, str] | None = None
    """The attempt's variables, if its result may carry a successor."""
    takes_successor: bool = False
    """Whether the next task that is published may become `successor`."""
    successor: Successor | None = None


CURRENT: ContextVar[Call | None] = ContextVar("bessemer_celery_call", default=None)
ONCE: ContextVar[tuple[str, Counter[str]] | None] = ContextVar("bessemer_celery_once", default=None)
# Whether `send_task` is running, which declares queues and needs no count of their tasks.
PUBLISHING: ContextVar[bool] = ContextVar("bessemer_celery_publishing", default=False)


def options(app: Any) -> Options | None:
    """None unless the application is installed."""
    return getattr(app, "_bessemer_options", None)


def stays_in_process(app: Any) -> bool:
    """Whether the application keeps the broker of a test suite, and never contacts a cluster."""
    url = str(app.conf.broker_write_url)
    return url.startswith("memory:") or app.conf.broker_transport == "memory"


@contextlib.contextmanager
def running(attempt: Attempt) -> Iterator[None]:
    """Makes it the current attempt, and stores what it has emitted before its outcome leaves."""
    with setting(ATTEMPT, attempt):
        try:
            yield
        finally:
            run(attempt._outlet.close(BLOCKING, sys.exc_info()[1]))


def client() -> Client:
    """Has the task's token inside a task."""
    return default_client()


def send(request: Request[T], until: float = math.inf) -> T:
    """`until` is a time of `time.monotonic`, which shortens the client's timeout."""
    return run(client()._call(BLOCKING, request, until))


def pages(kind: str, **filters: str) -> Iterator[list[Any]]:
    query: dict[str, Any] = {**filters, "per_page": PAGE_SIZE}
    while True:
        page = send(Request[Any]("GET", f"/{kind}", query=query))
        yield page[kind]
        if not page.get("next"):
            return
        query["previous"] = page["next"]


@contextlib.contextmanager
def setting(variable: ContextVar[T], value: T) -> Iterator[None]:
    previous = variable.set(value)
    try:
        yield
    finally:
        variable.reset(previous)


def once(key: str) -> contextlib.AbstractContextManager[None]:
    """If a block with this key is repeated, its nth task of each name is created only once.

    The ids that Celery generates in the block are repeated too.
    """
    return setting(ONCE, (key, Counter()))


def next_once(name: str) -> str | None:
    if not (scope := ONCE.get()):
        return None
    key, counts = scope
    counts[name] += 1
    return f"{key}/{name}/{counts[name]}"

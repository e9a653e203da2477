"""The requests for references, which hold results, saved groups and the progress of chords."""

from __future__ import annotations

import base64
import contextlib
import math
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from typing import Any

from celery import states

from .. import _operations as operations
from .._schemas import Reference
from .._values import bytes_field
from ._names import reference
from ._state import send, setting

VALUE_BYTES_MAX = 1 << 20
READ_COUNT_MAX = 1000
DAY_SECONDS = 86_400
TTL_SECONDS_MAX = 366 * DAY_SECONDS
# `revoke` leaves any other state, which is that of a task that runs or has ended.
REVOCABLE_STATES = (states.PENDING, states.RECEIVED, states.RETRY, states.REJECTED)

DEFERRED: ContextVar[list[Any] | None] = ContextVar("bessemer_celery_revocations", default=None)


def ttl_ms(seconds: float | None) -> int:
    """For Celery, None and 0 mean no expiry."""
    return 1000 * math.ceil(min(seconds or math.inf, TTL_SECONDS_MAX))


def get(name: str) -> Reference:
    return next(read([name]))


def read(names: Sequence[str]) -> Iterator[Reference]:
    start = 0
    while start < len(names):
        page = list(map(reference, names[start : start + READ_COUNT_MAX]))
        found = send(operations.read_references({"references": page}))["references"]
        start += len(found)
        yield from found


def put(name: str, value: bytes, seconds: float | None, *, final: bool = False) -> None:
    text = base64.b64encode(value).decode()
    send(
        operations.put_reference(
            reference(name), {"value_base64": text, "final": final, "ttl_ms": ttl_ms(seconds)}
        )
    )


def add_part(name: str, part: str, value: bytes, seconds: float | None) -> tuple[int, bytes]:
    """The part's position, which is the same when it is added again, and the reference's value."""
    text = base64.b64encode(value).decode()
    added = send(
        operations.add_reference_part(
            reference(name),
            {"part": reference(part), "value_base64": text, "ttl_ms": ttl_ms(seconds)},
        )
    )
    return added["position"], bytes_field(added, "value")


def parts(name: str) -> Iterator[bytes]:
    previous = None
    while True:
        page = send(operations.list_reference_parts(reference(name), previous=previous))
        yield from (bytes_field(part, "value") for part in page["parts"])
        if not (previous := page.get("next")):
            return


def delete(name: str) -> None:
    send(operations.delete_reference(reference(name)))


def is_unfinished(found: Reference) -> bool:
    return "task" in found and "ended_at_ms" not in found["task"]


@contextlib.contextmanager
def cancelling_afterwards() -> Iterator[None]:
    calls: list[tuple[Any, str, bool]] = []
    with setting(DEFERRED, calls):
        yield
    for call in calls:
        cancel(*call)


def cancel(app: Any, celery_id: str, terminate: bool) -> None:
    """Revokes an id, which need not have been published yet."""
    if (deferred := DEFERRED.get()) is not None:
        deferred.append((app, celery_id, terminate))
        return
    backend = app.backend
    ttl = max(ttl_ms(backend.prepare_expires(None)), ttl_ms(DAY_SECONDS))
    send(
        operations.cancel_reference(
            reference(celery_id), {"keep_running": not terminate, "ttl_ms": ttl}
        )
    )
    # `celery.aborted` stores the state of a cancelled task, but only once there is a task.
    if getattr(backend, "is_adopted", False) and "task" not in get(celery_id):
        if backend.get_state(celery_id) in REVOCABLE_STATES:
            backend.mark_as_revoked(celery_id, "revoked")

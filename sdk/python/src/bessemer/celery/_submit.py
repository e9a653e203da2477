"""Turns published messages into tasks, and submits them singly or in batches."""

from __future__ import annotations

import contextlib
import math
import re
import time
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from typing import Any

from celery.exceptions import NotRegistered
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.exceptions import EncodeError

from .. import _operations as operations
from .._batches import ITEMS_MAX, split
from .._context import current
from .._errors import Rejected
from .._io import BLOCKING, run
from .._metadata import foreign_members, is_valid_state
from . import _errors, _message, _names, _outbox, _replacement, _state, _successor

PAYLOAD_BYTES_MAX = 1 << 20
TIMEOUT_MS_MIN = 1000
EXPIRY_MS_MAX = 366 * 86_400_000
# The members of a slow generator start before it is exhausted.
BATCH_SECONDS_MAX = 0.1
TRACEPARENT = re.compile("00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}")
# With these, an existing task can stand for a new one.
MERGING = ("unique", "once")
UNIQUE_FIELDS = ("unique", "replace", "delay_max_ms", "supersede")
SMALLER = "Store large data elsewhere and pass its id, or set the task's compression."


class UnknownTask(NotRegistered):
    """A task was retried after its function had been deleted from the project."""

    def __str__(self) -> str:
        return str(self.args[0])

    def __repr__(self) -> str:
        return f"UnknownTask({self.args[0]!r})"


class Batch:
    def __init__(self, is_lazy: bool) -> None:
        self.app: Any = None
        self.tasks: list[Any] = []
        # A generator may block, so its first member is sent at once.
        self.started = -math.inf if is_lazy else time.monotonic()

    def add(self, app: Any, task: dict[str, Any]) -> None:
        if self.tasks and app is not self.app:
            self.flush()
        self.app = app
        self.tasks.append(task)
        if len(self.tasks) >= ITEMS_MAX or time.monotonic() - self.started > BATCH_SECONDS_MAX:
            self.flush()

    def flush(self) -> None:
        tasks, self.tasks = self.tasks, []
        for part in filter(None, split(tasks)):
            send(self.app, part)
        self.started = time.monotonic()


BATCH: ContextVar[Batch | None] = ContextVar("bessemer_celery_batch", default=None)
# Collects the ids of the tasks that were returned in place of new ones.
EXISTING: ContextVar[list[str] | None] = ContextVar("bessemer_celery_existing", default=None)


@contextlib.contextmanager
def batch(is_lazy: bool) -> Iterator[None]:
    """As with a broker, what was published before an exception is still sent."""
    if BATCH.get():
        yield
        return
    pending = Batch(is_lazy)
    try:
        with _state.setting(BATCH, pending):
            yield
    finally:
        pending.flush()


def unbatched(members: Iterable[Any]) -> Iterator[Any]:
    """A generator of members may submit other tasks, and wait for them."""
    iterator = iter(members)
    while True:
        with _state.setting(BATCH, None):
            member = next(iterator, None)
        if member is None:
            return
        yield member


def retried_call(celery_id: object, retries: int | None) -> _state.Call | None:
    """The running call, if a message with this id and count is its retry."""
    call = _state.CURRENT.get()
    return call if call and call.id == str(celery_id) and (retries or 0) > call.retries else None


def milliseconds_until(app: Any, moment: Any) -> int:
    """Reads a time without a zone as Celery's worker does."""
    aware = maybe_make_aware(maybe_iso8601(moment), app.conf.timezone)
    return math.ceil(float(aware.timestamp() - time.time()) * 1000)


def timing(app: Any, headers: dict[str, Any]) -> dict[str, int]:
    fields = {}
    delay_ms = max(0, milliseconds_until(app, eta)) if (eta := headers.get("eta")) else 0
    if expires := headers.get("expires"):
        # The worker checks the expiry too, which covers those that the cluster does not accept.
        expires_ms = milliseconds_until(app, expires)
        if expires_ms <= 0:
            delay_ms = 0
        elif delay_ms < expires_ms <= delay_ms + EXPIRY_MS_MAX:
            fields["expires_ms"] = expires_ms
    if delay_ms:
        fields["delay_ms"] = delay_ms
    if seconds := (headers.get("timelimit") or [None])[0]:
        fields["timeout_ms"] = max(TIMEOUT_MS_MIN, math.ceil(float(seconds) * 1000))
    return fields


def new_task(app: Any, payload: dict[str, Any], pool: str) -> dict[str, Any]:
    name, text = payload["task"], _message.dumps(payload)
    if (size := len(text.encode())) > PAYLOAD_BYTES_MAX:
        raise EncodeError(
            f"The message for {name} has {size:,} bytes, and the limit is "
            f"{PAYLOAD_BYTES_MAX:,}. {SMALLER}"
        )
    headers, properties = payload.get("headers", {}), payload.get("properties", {})
    task = {
        **properties.get("bessemer", {}),
        "code": _names.code_name(app, name),
        "payload": text,
        "reference": _names.reference(payload["id"]),
        "pool": pool,
        "priority": _names.priority(app, properties.get("priority")),
        **timing(app, headers),
    }
    if TRACEPARENT.fullmatch(str(headers.get("traceparent"))):
        task["traceparent"] = headers["traceparent"]
        state = ",".join(foreign_members(str(headers.get("tracestate") or "")))
        if state and is_valid_state(state):
            task["tracestate"] = state
    return task


def publish(app: Any, payload: dict[str, Any], pools: list[str]) -> None:
    _replacement.pass_on(payload)
    retried = retried_call(payload["id"], payload["headers"].get("retries"))
    if retried and retried.name == payload["task"]:
        # Its exchange may have several queues, but a task has one retry.
        send_retry(app, retried, payload, pools[0] if len(pools) == 1 else None)
        return
    call = _state.CURRENT.get()
    is_own_id = call is not None and call.id == payload["id"]
    for pool in pools:
        task = new_task(app, payload, pool)
        # A task with its own `once` or `supersede` is created only once without this value.
        if (key := _state.next_once(payload["task"])) and not task.keys() & {"once", "supersede"}:
            task["once"] = _names.fit(key)
        if pending := BATCH.get():
            pending.add(app, task)
        elif is_own_id or not _successor.take(app, task):
            send(app, [task])
    if call and is_own_id:
        call.is_superseded = True


def send_successor(call: _state.Call) -> None:
    """Submits the call's successor now, because its result cannot carry that."""
    successor, call.successor = call.successor, None
    if successor:
        send(successor.app, [successor.task])


def send_retry(app: Any, call: _state.Call, payload: dict[str, Any], pool: str | None) -> None:
    """Without `pool`, it stays in that of the call."""
    pool = pool or _state.send(operations.get_task(call.task_id))["pool"]
    # The cluster cannot link a retry to a task that has ended.
    task = new_task(app, {**payload, "original": call.original_id}, pool)
    if _replacement.has_begun(app, call):
        del task["reference"]
    if call.has_ended:
        task["once"] = f"{call.task_id}/retry"
        # The same number would find the ended task, and newer arguments must not be replaced.
        for name in "supersede", "replace", "delay_max_ms":
            task.pop(name, None)
    else:
        task["retry_of"] = call.task_id
        # A retry inherits the identity of its job, and the worker checks the expiry.
        for name in *UNIQUE_FIELDS, "once", "expires_ms":
            task.pop(name, None)
    # The retry may start at once, and the stream then takes no more items of this task.
    run(current()._outlet.flush(BLOCKING))
    send(app, [task])
    call.is_superseded = True


def unknown_task(tasks: list[Any], error: Rejected) -> UnknownTask:
    names = sorted({task["code"] for task in tasks})
    named = [name for name in names if f" {name} " in str(error)] or names
    return UnknownTask(
        f"The function {' or '.join(named)} has been deleted, so its task cannot be retried. "
        "Restart a `bessemer worker --celery` that has this task."
    )


def send(app: Any, tasks: list[Any]) -> None:
    """Raises the exceptions that Celery and its applications expect from a broker."""
    # As on a broker, a task may be sent before any worker has registered it.
    request = operations.submit_tasks({"tasks": tasks}).with_accept_unknown()
    if _outbox.takes(app, tasks):
        return _outbox.write(request)
    with _errors.as_broker():
        try:
            response = _state.send(request)
        except Rejected as error:
            if error.code == "CodeMissing":
                raise unknown_task(tasks, error) from None
            if error.status == 413:
                raise EncodeError(f"{error}. {SMALLER}") from error
            raise
    if (existing := EXISTING.get()) is not None:
        found = zip(tasks, response["ids"], response.get("existed", ()))
        existing.extend(id for task, id, existed in found if existed and task.keys() & MERGING)

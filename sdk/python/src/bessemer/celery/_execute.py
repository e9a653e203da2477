"""Runs a task through Celery's own Request and tracer, with this process as the pool.

The task in the cluster is complete after a success or `Ignore`. Any other outcome is raised.
"""

from __future__ import annotations

import contextlib
import functools
import logging
import os
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextvars import ContextVar
from typing import Any

from celery import signals
from celery.app import trace
from celery.exceptions import (
    Ignore,
    Retry,
    SoftTimeLimitExceeded,
    TaskRevokedError,
    WorkerLostError,
)
from celery.utils.imports import symbol_by_name

from .._context import ATTEMPT, Attempt
from .._preload.connections import explaining
from .._soft_timeout import alarm
from . import _internals, _message, _names, _replacement, _state, _submit, _successor
from ._process import Worker

LOG = logging.getLogger("celery.worker.strategy")

WORKERS: dict[Any, Worker] = {}
PREPARING = threading.Lock()
# The pool of the running call, until the task's body starts.
STARTING: ContextVar[Pool | None] = ContextVar("bessemer_celery_pool", default=None)


def start_process(app: Any, options: Mapping[str, Any]) -> None:
    """Call it once, before `handler` or `receive`."""
    WORKERS[app] = Worker(app, options)
    WORKERS[app].start()


class Pool:
    """Runs one request in the calling thread. The runner enforces the hard time limit."""

    def __init__(self, request: Any, original_id: str, task_id: str) -> None:
        self.request, self.original_id, self.task_id = request, original_id, task_id
        self.soft_seconds: float | None = None
        self.error: BaseException | None = None
        self.scopes = contextlib.ExitStack()
        self.shared = attempt._shared if (attempt := ATTEMPT.get()) else None

    def apply_async(self, target: Callable[..., Any], args: Any, **options: Any) -> None:
        self.soft_seconds = options["soft_timeout"] or self.request.app.conf.task_soft_time_limit
        options["accept_callback"](os.getpid(), time.monotonic())
        with _state.setting(STARTING, self), self.scopes:
            try:
                outcome = target(*args)
            except BaseException as error:
                # `celery.aborted` reports an interruption, and the end of the process.
                if self.shared and self.shared.interruption:
                    _internals.forget_request(self.request)
                elif not isinstance(error, (SystemExit, KeyboardInterrupt)):
                    # Such as CancelledError, or Reject from `on_success`.
                    options["error_callback"](_internals.exception_info())
                elif self.shared:
                    lost = WorkerLostError(f"The task raised {error!r}.")
                    options["error_callback"](_internals.info_of(lost))
                raise
            if outcome[0]:
                self.error = _internals.exception_of(outcome[1])
            options["callback"](outcome)

    def exceeded(self, seconds: float) -> Exception:
        self.request.on_timeout(True, seconds)
        error: Exception = SoftTimeLimitExceeded()
        return error

    def run_body(self, body: Callable[..., Any], task: Any, args: Any, kwargs: Any) -> Any:
        """The tracer publishes the successors after this, so it leaves a `once` scope open."""
        seconds, context = self.soft_seconds, task.request
        try:
            try:
                with contextlib.ExitStack() as stack:
                    stack.enter_context(explaining())
                    if seconds:
                        limit = alarm(float(seconds), self.exceeded, SoftTimeLimitExceeded)
                        stack.enter_context(limit)
                    result = body(task, *args, **kwargs)
            finally:
                # A body that caught it must not store an outcome, or start its successors.
                if self.shared and self.shared.interruption:
                    raise self.shared.interruption
        except Exception as error:
            if context.errbacks and not isinstance(error, (Ignore, Retry)):
                self.scopes.enter_context(_state.once(f"{self.task_id}/failed"))
            raise
        if context.callbacks or context.chain:
            self.scopes.enter_context(_state.once(f"{self.original_id}/done"))
            if call := _state.CURRENT.get():
                _successor.allow(call, task)
        return result


def prepare(app: Any, task: Any) -> None:
    body, replace = type(task).__call__, task.replace

    def call_body(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        pool = STARTING.get()
        if pool is None or self is not pool.request.task:
            return body(self, *args, **kwargs)
        STARTING.set(None)
        return pool.run_body(body, self, args, kwargs)

    def replace_once(*args: Any, **kwargs: Any) -> Any:
        call = _state.CURRENT.get()
        if call is None or task.request.is_eager:
            return replace(*args, **kwargs)
        _replacement.begin(app, call)
        with _state.once(f"{call.original_id}/replaced"):
            return replace(*args, **kwargs)

    task.__class__.__call__, task.replace = call_body, replace_once
    _internals.build_tracer(app, task, WORKERS[app].hostname)


def requeue(app: Any, call: _state.Call, payload: dict[str, Any]) -> None:
    delivery = {**payload.get("delivery", {}), "redelivered": True}
    payload = {**payload, "task": call.name, "id": call.id, "delivery": delivery}
    _submit.send_retry(app, call, payload, None)


request_class = functools.cache(symbol_by_name)


@contextlib.contextmanager
def receive(
    app: Any,
    name: str,
    event: Any,
    task_id: str,
    original_id: str,
    variables: Mapping[str, str] | None = None,
) -> Iterator[Any]:
    """Yields the task's Request, with `CURRENT` set. A task that has ended has no `variables`."""
    task, payload = app.tasks[name], _message.parse(event)
    original_id = payload.get("original", original_id)
    message = _message.decode(app, payload, name, original_id)
    headers, delivery = message.headers, message.delivery_info
    call = _state.Call(str(headers["id"]), task_id, original_id, name, headers["retries"] or 0)
    call.options = message.properties.get("bessemer", {})
    call.has_ended, call.is_referenced = variables is None, "id" in payload
    if variables:
        call.is_referenced = variables.get("TASK_REFERENCE") == _names.reference(call.id)
        call.offer = variables if _successor.is_offered(variables) else None
        if variables["TASK_ATTEMPT"] != "1":
            delivery["redelivered"] = True
    is_repeated = task_id != original_id or delivery.get("redelivered")
    call.is_first_run = not (call.has_ended or is_repeated)
    if not call.is_first_run:
        call.is_replaced = None
    # Celery counts the nesting only for some of the tasks of a replacement.
    call.is_in_replacement = bool(
        message.properties.get(_replacement.PROPERTY) or headers["replaced_task_nesting"]
    )

    def on_reject(_logger: object, _errors: object, again: bool) -> None:
        if again:
            requeue(app, call, payload)

    with _state.setting(_state.CURRENT, call):
        try:
            body = _message.load(message)
        except Exception as error:
            task.backend.mark_as_failure(call.id, error)
            signals.task_rejected.send(WORKERS[app], message=message, exc=error)
            raise
        yield request_class(task.Request)(
            message,
            app=app,
            task=task,
            hostname=WORKERS[app].hostname,
            on_reject=on_reject,
            body=body,
            decoded=True,
        )


def execute(request: Any) -> Any:
    call = _state.CURRENT.get()
    assert call is not None
    if LOG.isEnabledFor(logging.INFO):
        data = {**request.info(safe=True), "eta": request.eta}
        LOG.info(trace.LOG_RECEIVED, data, extra={"data": data})
    if request.expires and request.revoked():
        raise TaskRevokedError(f"The task expired at {request.expires}, before it started.")
    if _replacement.is_revoked(call):
        _internals.announce_revoked(request, "revoked", None)
        raise TaskRevokedError("The task was revoked before it could run again.")
    signals.task_received.send(WORKERS[request.app], request=request)
    pool = Pool(request, call.original_id, call.task_id)
    request.execute_using_pool(pool)
    error = pool.error
    if error is None or isinstance(error, Ignore):
        return _successor.result_of(call)
    # As on a broker, a successor runs even if its predecessor's result could not be stored.
    _submit.send_successor(call)
    if isinstance(error, Retry) and isinstance(error.exc, Exception):
        error = error.exc
    # Celery has logged it, and decides about retries.
    vars(error).update(bessemer_logged=True, bessemer_retry=False)
    raise error


@functools.cache
def handler(app: Any, name: str) -> Callable[[Any, Any], Any]:
    prepare_once = functools.cache(lambda: prepare(app, app.tasks[name]))

    def handle(event: Any, context: Any) -> Any:
        with PREPARING:
            prepare_once()
        variables = context.client_context.custom
        attempt = Attempt(variables, context)
        with _state.running(attempt):
            with receive(app, name, event, attempt._id, attempt._job_id, variables) as one:
                return execute(one)

    return handle

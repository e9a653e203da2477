"""The function `celery.aborted`: what Celery's parent process does for a task without an outcome.

The cluster submits it after a hard time limit, a crash, a lost worker, a cancellation or an expiry.
It stores the state, sends the signals, calls the error callbacks and informs the chord.
It also gets a successor that the cluster could not create when its predecessor ended.
"""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable
from typing import Any

import celery
from celery import states
from celery.app.task import Context
from celery.backends.base import DisabledBackend
from celery.exceptions import NotRegistered, TimeLimitExceeded, WorkerLostError
from kombu.exceptions import ContentDisallowed

from .. import _operations as operations
from .._client import LOG
from .._context import Attempt
from .._errors import PermanentError, Rejected
from .._schemas import Task
from .._values import bytes_field
from . import _execute, _internals, _message, _names, _state, _submit

Event = dict[str, Any]
REVOKED = {"cancelled": "revoked", "expired": "expired"}


def handler(app: Any) -> Callable[[Any, Any], Any]:
    def handle(event: Event, context: Any) -> None:
        with _state.running(Attempt(context.client_context.custom)):
            if event["reason"] == "successor":
                return submit_successor(app, event)
            with _state.once(f"{event['task']}/failed"):
                abort(app, event)

    return handle


def submit_successor(app: Any, event: Event) -> None:
    """Submits it again. If the cluster still refuses, both that task and this one fail."""
    payload = _message.parse(event["payload"])
    # An earlier attempt may have stored the failure, and callers may have acted on that.
    meta = app.backend.get_task_meta(payload["id"], cache=False)
    error = meta["result"]
    if meta["status"] != states.FAILURE:
        try:
            task = _submit.new_task(app, payload, event["pool"])
            return _submit.send(app, [{**task, "once": event["once"]}])
        except Rejected as refusal:
            error = refusal
    try:
        with _state.once(f"{event['predecessor']}/failed"):
            app.backend.mark_as_failure(payload["id"], error, request=context_of(app, payload))
    except Exception:
        LOG.exception("The failure of %s[%s] was not passed on.", payload["task"], payload["id"])
    # An automatic retry could still run the task, after its caller has seen it fail.
    raise PermanentError(f"{payload['task']}[{payload['id']}] was not submitted. {error}")


def context_of(app: Any, payload: dict[str, Any]) -> Any:
    """Without the canvas, if this worker does not accept the message's serializer."""
    message = _message.decode(app, payload, payload["task"], "")
    fields = {**message.headers, "delivery_info": message.delivery_info}
    with contextlib.suppress(ContentDisallowed):
        fields.update(_message.load(message)[2])
    return Context(fields)


def is_abort_function(name: str) -> bool:
    """A worker also runs that of another application, if it shares one of that one's tasks."""
    return name.startswith("celery.aborted.")


def abort(app: Any, event: Event) -> None:
    try:
        task = _state.send(operations.get_task(event["task"]))
        if "again" in task:
            return  # It has been retried by hand.
        names = [name for name in app.tasks if _names.code_name(app, name) == task["code"]]
        if not names:
            raise NotRegistered(task["code"])
    except (Rejected, NotRegistered):
        # The task has left the history or the application. Callers must still stop waiting.
        if event["reference"] and event["reason"] in REVOKED:
            app.backend.mark_as_revoked(event["reference"], REVOKED[event["reason"]])
        elif event["reference"]:
            app.backend.mark_as_failure(event["reference"], WorkerLostError(event["message"]))
        raise
    payload, original_id = bytes_field(task, "payload"), task.get("original", task["id"])
    with _execute.receive(app, names[0], payload, task["id"], original_id) as request:
        report(request, task, event)


def report(request: Any, task: Task, event: Event) -> None:
    backend, context, reason = request.task.backend, _internals.context_of(request), event["reason"]
    if event["started"] and not isinstance(backend, DisabledBackend):
        meta = backend.get_task_meta(request.id, cache=False)
        if meta["status"] == states.SUCCESS:
            # Its successors were published before that was stored. Only its chord may not know.
            backend.mark_as_done(request.id, meta["result"], context, False)
            return
    if reason == "cancelled" and event["started"]:
        _internals.announce_revoked(request, "terminated", signal.SIGTERM)
    elif reason in REVOKED:
        _internals.announce_revoked(request, REVOKED[reason], None)
    elif reason == "timeout":
        limit = request.time_limits[0] or request.task.time_limit or task["timeout_ms"] / 1000
        request.on_timeout(False, limit)
        # Before 5.7, only `on_failure` sends the signal, and it would fail the canvas again.
        context.errbacks = context.chord = context.chain = None
        request.on_failure(
            _internals.info_of(TimeLimitExceeded(limit)), return_ok=celery.VERSION >= (5, 7)
        )
    else:
        request.on_failure(_internals.info_of(WorkerLostError(event["message"])))

"""Reports tasks' errors to Sentry, in the trace of their submit. Needs sentry-sdk 2 or 3."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import Any

import sentry_sdk
from sentry_sdk.utils import event_from_exception

from . import Attempt, BatchItem, Retry, hooks
from ._functions import DEFINED
from ._metadata import Expendable
from ._retry_hints import REQUESTED_RETRIES_MAX, cause_of

FLUSH_SECONDS_MAX = 2
_IS_VERSION_2 = sentry_sdk.VERSION.startswith("2.")


def install() -> None:
    """Turns the integration on.

    Call it where tasks are submitted and where they run, before or after `sentry_sdk.init`.
    """
    hooks.around_submit(_propagate)
    hooks.around_call(_report)


def _streaming_api() -> Any:
    """The module that starts streamed spans, or None if the client sends transactions instead."""
    if not _IS_VERSION_2:
        return sentry_sdk
    options = sentry_sdk.get_client().options
    experiments = options.get("_experiments") or {}
    lifecycle = options.get("trace_lifecycle") or experiments.get("trace_lifecycle")
    return getattr(sentry_sdk, "traces", None) if lifecycle == "stream" else None


def _describe(span: Any, name: str, id: str) -> None:
    """Sets the attributes that Sentry's queue monitoring reads."""
    attributes = {"system": "bessemer", "destination.name": name, "message.id": id}
    for key, value in attributes.items():
        if value:
            _set(span, f"messaging.{key}", value)


def _set(span: Any, key: str, value: object) -> None:
    (span.set_attribute if _streaming_api() else span.set_data)(key, value)


def _add_headers(submit: hooks.SubmitInfo) -> None:
    if sentry_sdk.is_initialized():
        headers = sentry_sdk.get_current_scope().iter_trace_propagation_headers()
        submit.headers.update((name, Expendable(value)) for name, value in headers)


def _propagate(submit: hooks.SubmitInfo) -> Iterator[None]:
    api = _streaming_api()
    # Without a parent, the span would start a trace of its own.
    if (api or sentry_sdk).get_current_span() is None:
        _add_headers(submit)
        yield
        return
    # With a shared scope, each span of a batch would be a child of the one before.
    with sentry_sdk.new_scope():
        if api:
            started = api.start_span(name=submit.name, attributes={"sentry.op": "queue.publish"})
        else:
            started = sentry_sdk.start_span(op="queue.publish")
            started.description = submit.name  # Releases before 2.15 lack the argument `name`.
        with started as span:
            _add_headers(submit)
            try:
                yield
            finally:
                _describe(span, submit.name, submit.id)


def _span(call: hooks.CallInfo) -> Any:
    headers = dict(call.headers)
    if not (api := _streaming_api()):
        continued = sentry_sdk.continue_trace(headers, "queue.process", call.name, "task")
        return sentry_sdk.start_transaction(continued)
    api.new_trace()
    api.continue_trace(headers)
    sentry_sdk.get_current_scope().set_transaction_name(call.name, "task")
    attributes = {"sentry.op": "queue.process", "sentry.segment.name.source": "task"}
    return api.start_span(name=call.name, attributes=attributes, parent_span=None)


def _capture(error: BaseException) -> None:
    options = {"client_options": sentry_sdk.get_client().options} if _IS_VERSION_2 else {}
    mechanism = {"type": "bessemer", "handled": False}
    event, hint = event_from_exception(error, mechanism=mechanism, **options)
    sentry_sdk.capture_event(event, hint=hint)


def _flush(attempt: Attempt) -> None:
    """An idle instance can be killed at any time."""
    if attempt._shared and asyncio._get_running_loop():
        attempt._cleanups.append(asyncio.to_thread(sentry_sdk.flush, FLUSH_SECONDS_MAX))
    else:
        sentry_sdk.flush(FLUSH_SECONDS_MAX)


def _report(call: hooks.CallInfo) -> Iterator[None]:
    attempt = call.attempt
    with sentry_sdk.isolation_scope() as scope:
        scope.clear_breadcrumbs()
        scope.set_tag("bessemer.task_id", attempt.task_id)
        scope.set_tag("bessemer.retries_left", attempt.retries_left)
        with _span(call) as span:
            _describe(span, call.name, attempt.original_id)
            _set(span, "messaging.message.retry.count", attempt.retry)
            try:
                yield
            except Exception as error:
                _capture_unplanned(call, [(attempt, error)])
                raise
            failed = [(item, item.error) for item in attempt.items if item.error is not None]
            _capture_unplanned(call, failed)
            if attempt.is_suspended:
                scope.set_tag("bessemer.suspended", True)


def _capture_unplanned(
    call: hooks.CallInfo, failed: Sequence[tuple[Attempt | BatchItem, BaseException]]
) -> None:
    errors = [error for job, error in failed if not _is_planned(call.name, job, error)]
    if errors and sentry_sdk.is_initialized():
        for error in errors:
            _capture(error)
        _flush(call.attempt)


def _is_planned(name: str, attempt: Attempt | BatchItem, error: BaseException) -> bool:
    """Whether the function has asked to run again, and will."""
    if cause_of(error) == "throttled":
        return True
    function = DEFINED.get(name)
    has_retries = function is None or "retries" in function._settings
    may_ask = not has_retries and attempt.retry < REQUESTED_RETRIES_MAX
    return isinstance(error, Retry) and (attempt.retries_left != 0 or may_ask)

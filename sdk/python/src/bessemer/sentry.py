"""Reports tasks' errors to Sentry, in the trace of their submit. Needs sentry-sdk 2 or 3."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

import sentry_sdk

from . import Attempt, Retry, hooks

FLUSH_SECONDS_MAX = 2


def install() -> None:
    """Call it where tasks are submitted and where they run, before or after `sentry_sdk.init`."""
    hooks.around_submit(_propagate)
    hooks.around_call(_report)


def _propagate(submit: hooks.SubmitInfo) -> Iterator[None]:
    if sentry_sdk.is_initialized():
        submit.headers.update(sentry_sdk.get_current_scope().iter_trace_propagation_headers())
    yield


def _span(call: hooks.CallInfo) -> Any:
    headers = dict(call.headers)
    if sentry_sdk.VERSION.startswith("2."):
        continued = sentry_sdk.continue_trace(headers, "queue.process", call.name, "task")
        return sentry_sdk.start_transaction(continued)
    sentry_sdk.new_trace()
    sentry_sdk.continue_trace(headers)
    attributes = {"sentry.op": "queue.process", "sentry.segment.name.source": "task"}
    return sentry_sdk.start_span(name=call.name, attributes=attributes, parent_span=None)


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
        with _span(call):
            try:
                yield
            except Exception as error:
                if not (isinstance(error, Retry) and attempt.retries_left != 0):
                    sentry_sdk.capture_exception(error)
                    _flush(attempt)
                raise
            if attempt.is_suspended:
                scope.set_tag("bessemer.suspended", True)

"""An OpenTelemetry span for each submit and each call, from the global tracer provider."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from opentelemetry import context, trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from . import __version__, hooks

_TRACER = trace.get_tracer("bessemer", __version__)
# Whatever the application's propagators are, the cluster understands only this format.
_W3C = TraceContextTextMapPropagator()


def install() -> None:
    """Turns the integration on. Call it where tasks are submitted and where they run."""
    hooks.around_submit(_send)
    hooks.around_call(_process)


def _attributes(operation: str, name: str) -> dict[str, str | int]:
    return {
        "messaging.system": "bessemer",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": name,
    }


@contextlib.contextmanager
def _recording_error_type(span: trace.Span) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        path = f"{type(error).__module__}.{type(error).__qualname__}"
        span.set_attribute("error.type", path.removeprefix("builtins."))
        raise


def _send(submit: hooks.SubmitInfo) -> Iterator[None]:
    # The caller's option `traceparent` wins over the current span.
    parent = _W3C.extract(submit.options, context.get_current())
    name, attributes = f"send {submit.name}", _attributes("send", submit.name)
    with _TRACER.start_as_current_span(name, parent, trace.SpanKind.PRODUCER, attributes) as span:
        _W3C.inject(submit.options)
        with _recording_error_type(span):
            yield
        if submit.id:
            span.set_attribute("messaging.message.id", submit.id)


def _process(call: hooks.CallInfo) -> Iterator[None]:
    carrier = {"traceparent": call.traceparent, "tracestate": call.tracestate}
    attributes = _attributes("process", call.name) | {
        "messaging.message.id": call.attempt.original_id,
        "bessemer.task.id": call.attempt.task_id,
        "bessemer.task.attempt": call.attempt.attempt,
        "bessemer.task.retry": call.attempt.retry,
    }
    if call.attempt.items:
        attributes["messaging.batch.message_count"] = len(call.attempt.items)
    name, parent = f"process {call.name}", _W3C.extract(carrier)
    with _TRACER.start_as_current_span(name, parent, trace.SpanKind.CONSUMER, attributes) as span:
        with _recording_error_type(span):
            yield
        if call.attempt.is_suspended:
            span.set_attribute("bessemer.task.suspended", True)

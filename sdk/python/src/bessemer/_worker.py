"""Turns the event of any trigger into calls of a function, inside a warm instance."""

from __future__ import annotations

import base64
import inspect
import logging
import traceback
from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any

from ._context import ATTEMPT, Attempt
from ._errors import PermanentError
from ._groups import read_results
from ._io import ASYNCIO, BLOCKING, Io, run
from ._values import check_json, decode
from ._wait import Wait

Arguments = tuple[Sequence[Any], Mapping[str, Any]]
PAYLOAD_FORM = 'Send a payload of the form {"args": [...], "kwargs": {...}}.'

# Only the runner's loader has a handler of that name. This runs at import, so that the
# application's own configuration follows it.
if [one.name for one in logging.root.handlers] == [
    "bessemer.default"
] and logging.root.level == logging.WARNING:
    logging.root.setLevel(logging.INFO)


def is_lambda_context(value: object) -> bool:
    # Looks at the class, because a mock object has every attribute.
    return hasattr(type(value), "get_remaining_time_in_millis")


def envelope(event: object) -> Arguments | None:
    """The arguments, if an SDK encoded them."""
    if isinstance(event, dict) and event and event.keys() <= {"args", "kwargs"}:
        args, kwargs = event.get("args", []), event.get("kwargs", {})
        if isinstance(args, list) and isinstance(kwargs, dict):
            return args, kwargs
        raise PermanentError(f"args must be a list, and kwargs an object. {PAYLOAD_FORM}")
    return None


def retry_hint(error: Exception) -> dict[str, bool | str]:
    """The field of a `batchItemFailures` item. Seconds are text, because JSON has no NaN."""
    hint = getattr(error, "bessemer_retry", None) if "bessemer_retry" in dir(error) else None
    if isinstance(hint, timedelta):
        hint = hint.total_seconds()
    if hint is None:
        return {}
    return {"bessemerRetry": hint if isinstance(hint, bool) else str(hint)[:64]}


def queue_records(event: object) -> list[dict[str, Any]]:
    records = event.get("Records") if isinstance(event, dict) else None
    if not isinstance(records, list):
        return []
    return [one for one in records if isinstance(one, dict) and one.get("eventSource") == "aws:sqs"]


class Handler:
    def __init__(self, name: str, function: Callable[..., Any]) -> None:
        self.name, self.function = name, function
        # A decorator below ours may supply arguments, so only its own signature is binding.
        self.outer = inspect.signature(function, follow_wrapped=False)
        self.inner = inspect.signature(function)
        self.is_async = any(map(inspect.iscoroutinefunction, (function, inspect.unwrap(function))))
        positional = [one for one in self.inner.parameters.values() if one.kind < one.KEYWORD_ONLY]
        self.takes_event = bool(positional)
        self.needs_event = any(
            one.default is one.empty and one.kind != one.VAR_POSITIONAL for one in positional
        )

    def bind(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        for signature in self.inner, self.outer:
            try:
                return signature.bind(*args, **kwargs)
            except TypeError as error:
                reason = str(error)
        raise TypeError(f"{self.name}(): {reason}")

    def arity(self) -> dict[str, int | None]:
        parameters = self.outer.parameters.values()
        named = [one for one in parameters if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)]
        required = sum(one.default is one.empty for one in named)
        return {"min": required, "max": len(named) if len(named) == len(parameters) else None}

    def handle(self, event: Any, context: Any) -> Any:
        """Returns the result, or for `async def` a coroutine that the loader runs."""
        variables = context.client_context.custom
        if self.is_async:
            return self.dispatch(ASYNCIO, event, variables)
        return run(self.dispatch(BLOCKING, event, variables))

    async def dispatch(self, io: Io, event: Any, variables: Mapping[str, str]) -> Any:
        records = queue_records(event)
        if not records:
            attempt = Attempt(variables)
            args, kwargs = await self.arguments(io, event, attempt)
            try:
                self.bind(args, kwargs)
            except TypeError as error:
                raise PermanentError(f"{error}. {PAYLOAD_FORM}") from None
            return await self.call(attempt, args, kwargs)
        if len(records) == 1:
            return await self.deliver(records[0], variables)
        failures = []
        for record in records:
            try:
                await self.deliver(record, variables)
            except Exception as error:
                traceback.print_exc()
                failures.append({"itemIdentifier": record["messageId"], **retry_hint(error)})
        return {"batchItemFailures": failures}

    async def deliver(self, record: dict[str, Any], variables: Mapping[str, str]) -> Any:
        attempt = Attempt(variables)
        attempt.original_id = record["messageId"]
        attempt.is_retry = int(record["attributes"]["ApproximateReceiveCount"]) > 1
        body = record["body"]
        encoding = record["messageAttributes"].get("bessemer.encoding", {})
        if encoding.get("stringValue") == "base64":
            body = base64.b64decode(body)
        return await self.call(attempt, [decode(body)] if self.takes_event else [], {})

    async def arguments(self, io: Io, event: Any, attempt: Attempt) -> Arguments:
        if given := envelope(event):
            return given
        fields = event if isinstance(event, dict) else {}
        if attempt.group and {"group", "total", "results_dropped"} <= fields.keys():
            payload = fields.get("payload") or '{"args": []}'
            args, kwargs = envelope(decode(payload)) or ([decode(payload)], {})
            if self.takes_event:
                args = [await read_results(Wait(io, attempt.client, None), "@own"), *args]
            return args, kwargs
        if fields.get("detail-type") == "Scheduled Event":
            return [], {}
        is_passed = self.needs_event if event == {} else self.takes_event
        return [event] if is_passed else [], {}

    async def call(self, attempt: Attempt, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        previous = ATTEMPT.set(attempt)
        try:
            result = self.function(*args, **kwargs)
            if self.is_async and inspect.isawaitable(result):
                result = await result
        finally:
            ATTEMPT.reset(previous)
        try:
            check_json(result, f"{self.name}()", "the result")
        except TypeError as error:
            # A retry would repeat the function's effects, and fail in the same way.
            raise PermanentError(str(error)) from None
        return result

"""Turns the event of any trigger into calls of a function, inside a warm instance."""

from __future__ import annotations

import base64
import contextlib
import functools
import inspect
import logging
import sys
import traceback
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from . import _callables as callables
from . import _metadata as metadata
from . import hooks
from ._client import LOG
from ._codec import (
    JSON_TYPES,
    PAYLOAD_FORM,
    Arguments,
    check_flat,
    envelope,
    is_packed,
    pack,
    unpack,
)
from ._context import ATTEMPT, Attempt
from ._errors import Mismatch, PermanentError, SoftTimeout, unfit
from ._groups import read_results
from ._io import ASYNCIO, BLOCKING, Io, run
from ._journal import FUNCTION, Journal, Suspended
from ._loops import LoopWait, wait_here
from ._outlet import Outlet
from ._retry_hints import cause_of, decide_retry, retry_hint
from ._settings import Settings
from ._soft_timeout import alarm, limited
from ._values import decode, milliseconds
from ._wait import Wait

if TYPE_CHECKING:
    from ._annotations import Annotations

SHAPES_MAX = 32
# Most functions have no other annotations, and so need not import the conversion.
PLAIN = (str, int, float, bool, dict, list)
PLAIN_HINTS = (inspect.Signature.empty, None, "None", *PLAIN, *(one.__name__ for one in PLAIN))
KINDS: dict[object, str] = {
    inspect.Parameter.POSITIONAL_ONLY: "positional",
    inspect.Parameter.KEYWORD_ONLY: "keyword",
}
CALLBACK_FIELDS = {"group", "total", "results_dropped"}
SUSPENSION_CAUGHT = (
    "The task is suspended at %r, so this attempt's result or error is ignored. "
    "Do not catch BaseException around a wait."
)

# Only the runner's loader has a handler of that name. This runs at import, so that the
# application's own configuration follows it.
if [one.name for one in logging.root.handlers] == [
    "bessemer.default"
] and logging.root.level == logging.WARNING:
    logging.root.setLevel(logging.INFO)


def is_lambda_context(value: object) -> bool:
    # Looks at the class, because a mock object has every attribute.
    return hasattr(type(value), "get_remaining_time_in_millis")


def is_suspension(error: BaseException) -> bool:
    """`asyncio.TaskGroup` wraps it in an exception group."""
    return isinstance(error, Suspended) or any(map(is_suspension, getattr(error, "exceptions", ())))


def queue_records(event: object) -> list[dict[str, Any]]:
    records = event.get("Records") if isinstance(event, dict) else None
    if not isinstance(records, list):
        return []
    return [one for one in records if isinstance(one, dict) and one.get("eventSource") == "aws:sqs"]


def open_record(record: dict[str, Any], attempt: Attempt) -> Any:
    """Returns the message's decoded body, and makes the attempt describe that message."""
    attempt.original_id = record["messageId"]
    attempt.retry = int(record["attributes"]["ApproximateReceiveCount"]) - 1
    attempt.is_retry, attempt.retries_left = attempt.retry > 0, None
    body = record["body"]
    encoding = record["messageAttributes"].get("bessemer.encoding", {})
    return decode(base64.b64decode(body) if encoding.get("stringValue") == "base64" else body)


def own_group(attempt: Attempt) -> str | None:
    """The name under which a task's token may read its own group."""
    return "@own" if attempt.group and not attempt.is_eager else attempt.group


def failure_of(record: dict[str, Any], error: BaseException) -> dict[str, Any]:
    """Logs the error, and returns the message's entry in `batchItemFailures`."""
    if cause_of(error) == "throttled":
        LOG.warning("Rate limited: message %s is delivered again.", record["messageId"])
    else:
        traceback.print_exception(type(error), error, error.__traceback__)
    return {"itemIdentifier": record["messageId"], **retry_hint(error)}


class Handler:
    is_batch = False

    def __init__(self, name: str, function: Callable[..., Any], settings: Settings) -> None:
        self.name, self.function = name, function
        self.is_typed = settings.get("codec") == "typed"
        self.soft_seconds = milliseconds(settings.get("soft_timeout") or 0, "soft_timeout") / 1000
        retry_on: Any = settings.get("retry_on")
        self.retry_on = tuple(retry_on) if isinstance(retry_on, list) else retry_on
        # A decorator below ours may supply arguments, so only its own signature is binding.
        self.outer = callables.signature(function, follow_wrapped=False)
        self.inner = callables.signature(function)
        self.is_decorated = hasattr(callables.described(function), "__wrapped__")
        # What a submit passes.
        self.signature = self.inner
        # Whether the function is called on the event loop.
        self.is_async = callables.is_async(function)
        # A decorator around `async def` may run the coroutine itself, so it is called outside the
        # loop until it has returned an awaitable.
        self.wraps_async = callables.is_async(inspect.unwrap(function))
        positional = [one for one in self.inner.parameters.values() if one.kind < one.KEYWORD_ONLY]
        self.takes_event = bool(positional)
        self.needs_event = any(
            one.default is one.empty and one.kind != one.VAR_POSITIONAL for one in positional
        )
        # Binding costs more than an empty task, and its success does not depend on the values.
        self.valid_shapes: set[tuple[object, ...]] = set()

    @functools.cached_property
    def annotations(self) -> Annotations | None:
        """Resolved on first use, because a class may be defined after the function."""
        hints = [self.inner.return_annotation]
        hints += [one.annotation for one in self.inner.parameters.values()]
        if all(hint in PLAIN_HINTS for hint in hints):
            return None
        from ._annotations import Annotations

        return Annotations(self)

    def require_shape(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], hint: str = ""
    ) -> None:
        try:
            self.check_shape(len(args), *kwargs)
        except TypeError as error:
            raise unfit(f"{error}. {hint}".strip()) from None

    def convert(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Arguments:
        try:
            return self.annotations.load(args, kwargs) if self.annotations else (args, kwargs)
        except Mismatch as error:
            raise unfit(str(error)) from error.__cause__

    def load_result(self, value: Any) -> Any:
        """Raises Mismatch."""
        converter = self.annotations and self.annotations.result
        return converter.load(value, f"{self.name}(): the result") if converter else value

    def check_shape(self, count: int, *names: str) -> None:
        if (count, names) not in self.valid_shapes:
            self.bind([None] * count, dict.fromkeys(names))
            if len(self.valid_shapes) < SHAPES_MAX:
                self.valid_shapes.add((count, names))

    def bind(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        for signature in self.inner, self.outer:
            try:
                return signature.bind(*args, **kwargs)
            except TypeError as error:
                reason = str(error)
        raise TypeError(f"{self.name}(): {reason}")

    def describe_arguments(self) -> dict[str, Any] | None:
        """A worker compares this with the payloads of unfinished tasks."""
        parameters = self.outer.parameters.values()
        named = [one for one in parameters if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)]
        return {
            "min": sum(one.default is one.empty for one in named),
            "max": len(named) if len(named) == len(parameters) else None,
            "parameters": [self.describe_parameter(one) for one in named],
            "rest": any(one.kind == one.VAR_POSITIONAL for one in parameters),
            "rest_keywords": any(one.kind == one.VAR_KEYWORD for one in parameters),
        }

    def describe_parameter(self, parameter: inspect.Parameter) -> dict[str, Any]:
        fields = {
            "name": parameter.name,
            "kind": KINDS.get(parameter.kind),
            "required": parameter.default is parameter.empty,
            "schema": self.annotations and self.annotations.schema(parameter.name),
        }
        return {name: value for name, value in fields.items() if value}

    def handle(self, event: Any, context: Any) -> Any:
        """Returns the result, or for `async def` a coroutine that the loader runs."""
        variables = context.client_context.custom
        # The context has no `_wait` if a plain handler or another runtime has passed it on.
        wait = getattr(context, "_wait", None)
        if self.is_async or (self.wraps_async and wait is None):
            return self.dispatch(None, event, variables, context)
        return run(self.dispatch(wait or wait_here, event, variables, context))

    async def dispatch(
        self,
        wait: LoopWait | None,
        event: Any,
        variables: Mapping[str, str],
        context: object = None,
    ) -> Any:
        """Runs on the event loop if `wait` is None, and otherwise never suspends."""
        attempts: list[Attempt] = []
        io, outlet = BLOCKING if wait else ASYNCIO, Outlet()

        def new_attempt() -> Attempt:
            attempts.append(attempt := Attempt(variables, context, outlet))
            attempt._wait = wait
            return attempt

        if hooks._starts:
            await hooks._start(wait)
        try:
            return await self.call_all(io, event, new_attempt)
        finally:
            # The token is valid until the last message of a batch has been handled.
            for attempt in attempts:
                attempt._has_ended = True
            await outlet.close(io, sys.exc_info()[1])

    async def call_all(self, io: Io, event: Any, new_attempt: Callable[[], Attempt]) -> Any:
        records = queue_records(event)
        if not records:
            attempt = new_attempt()
            if "BESSEMER_BATCH" in attempt._variables:
                raise PermanentError(
                    f"{self.name}() got a batch, but its decorator does not set batch. "
                    "Set batch there, or remove it from the manifest."
                )
            args, kwargs = await self.fitting(io, event, attempt, own_group(attempt))
            return await self.call(attempt, args, kwargs, self.run_durable)
        if len(records) == 1:
            return await self.deliver(records[0], new_attempt())
        failures = []
        for record in records:
            try:
                await self.deliver(record, new_attempt())
            except Exception as error:
                failures.append(failure_of(record, error))
        return {"batchItemFailures": failures}

    async def deliver(self, record: dict[str, Any], attempt: Attempt) -> Any:
        body = open_record(record, attempt)
        args, kwargs = self.convert([body] if self.takes_event else [], {})
        return await self.call(attempt, args, kwargs, self.run_plain)

    async def fitting(self, io: Io, event: Any, attempt: Attempt, group: str | None) -> Arguments:
        """The converted arguments. If the event is that of a callback, `group` has its results."""
        try:
            args, kwargs = await self.arguments(io, event, attempt, group)
        except (PermanentError, TypeError) as error:
            raise unfit(str(error)) from None
        has_form = isinstance(event, dict) and ("args" in event or "kwargs" in event)
        self.require_shape(args, kwargs, "" if has_form else PAYLOAD_FORM)
        return self.convert(args, kwargs)

    async def arguments(self, io: Io, event: Any, attempt: Attempt, group: str | None) -> Arguments:
        # A schedule cannot carry the marker, but its payload is never a stranger's.
        is_marked = metadata.is_marked(attempt._variables.get("TRACESTATE"))
        if given := envelope(event, is_marked or "SCHEDULE_ID" in attempt._variables):
            return given
        fields = event if isinstance(event, dict) else {}
        if group and CALLBACK_FIELDS <= fields.keys():
            payload = fields.get("payload") or '{"args": []}'
            args, kwargs = envelope(decode(payload), True) or ([decode(payload)], {})
            if self.takes_event:
                args = [await read_results(Wait(io, attempt.client, None), group), *args]
            return args, kwargs
        if fields.get("detail-type") == "Scheduled Event":
            return [], {}
        is_passed = self.needs_event if event == {} else self.takes_event
        # In a chain, the event is a result, and the marker is inherited.
        return [unpack(event) if is_marked else event] if is_passed else [], {}

    async def call(
        self,
        attempt: Attempt,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        body: Callable[[Attempt, Arguments], Awaitable[Any]],
    ) -> Any:
        previous = ATTEMPT.set(attempt)
        try:
            if not hooks._calls:
                return await body(attempt, (args, kwargs))
            async with contextlib.AsyncExitStack() as stack:
                info = self.info(attempt, args, kwargs)
                for hook in tuple(hooks._calls):
                    await hooks._enter_call(stack, hook, info)
                return await body(attempt, (args, kwargs))
        finally:
            ATTEMPT.reset(previous)
            for cleanup in attempt._cleanups:
                await cleanup

    async def run_plain(self, attempt: Attempt, arguments: Arguments) -> Any:
        return self.encode_result(await self.apply(attempt, *arguments), attempt)

    async def run_durable(self, attempt: Attempt, arguments: Arguments) -> Any:
        """Returns normally from an open wait, so that no hook sees an error."""
        journal = attempt._journal = Journal(attempt, is_typed=self.is_typed)
        previous = FUNCTION.set(journal)
        try:
            result = await self.run_plain(attempt, arguments)
            if not attempt.is_suspended:
                return result
            LOG.warning(SUSPENSION_CAUGHT, journal.open_wait)
        except Exception:
            if not attempt.is_suspended:
                raise
            LOG.warning(SUSPENSION_CAUGHT, journal.open_wait, exc_info=True)
        except BaseException as error:
            if not (attempt.is_suspended and is_suspension(error)):
                raise
        finally:
            journal.is_closed, attempt._journal = True, None
            FUNCTION.reset(previous)
        # The cluster discards this result. `bessemer worker` prints it.
        return {"$bessemer": "suspended", "name": journal.open_wait}

    def info(
        self, attempt: Attempt, args: Sequence[Any], kwargs: Mapping[str, Any]
    ) -> hooks.CallInfo:
        parent, state = map(attempt._variables.get, ("TRACEPARENT", "TRACESTATE"))
        trace = metadata.real_parent(parent), ",".join(metadata.foreign_members(state)) or None
        headers = metadata.read_headers(state)
        return hooks.CallInfo(self.name, tuple(args), kwargs, headers, *trace, attempt)

    async def apply(self, attempt: Attempt, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        seconds, wait = self.soft_seconds, attempt._wait

        async def call_on_loop() -> Any:
            result = self.function(*args, **kwargs)
            return await result if inspect.isawaitable(result) else result

        try:
            try:
                if seconds:
                    with alarm(seconds):
                        result = self.function(*args, **kwargs)
                else:
                    result = self.function(*args, **kwargs)
            except RuntimeError as error:
                if not (wait and self.wraps_async and callables.lacks_loop(error)):
                    raise
                result = call_on_loop()
            if type(result) in JSON_TYPES or not inspect.isawaitable(result):
                return result
            self.is_async = self.is_async or self.wraps_async
            work = self.complete(result, attempt)
            return wait(work) if wait else await work
        except Exception as error:
            decide_retry(error, self.retry_on)
            raise

    async def complete(self, result: Awaitable[Any], attempt: Attempt) -> Any:
        try:
            return await (limited(result, self.soft_seconds) if self.soft_seconds else result)
        except Exception as error:
            if attempt._journal and not isinstance(error, SoftTimeout):
                await attempt._journal.drain(ASYNCIO)
            raise

    def encode_result(self, result: Any, attempt: Attempt) -> Any:
        """A caller without the codec gets the JSON forms alone."""
        converter = self.annotations and self.annotations.result
        if result is None or (type(result) in (int, bool) and not converter):
            return result  # These need neither a check nor the codec.
        try:
            if converter:
                result = converter.dump(result, f"{self.name}(): the result")
            packed = pack(result, self.is_typed)
            check_flat(packed["value"], f"{self.name}()", "the result", self.is_typed)
        except TypeError as error:
            # A retry would repeat the function's effects, and fail in the same way.
            raise PermanentError(str(error)) from None
        is_marked = metadata.is_marked(attempt._variables.get("TRACESTATE"))
        # A result that only looks packed is packed too, wherever its reader would unpack it.
        is_ambiguous = is_packed(packed["value"]) and (is_marked or attempt.group)
        return packed if is_ambiguous or (is_marked and packed["types"]) else packed["value"]

"""Calls a function that has `batch` with a list of items, and gives each item its own outcome."""

from __future__ import annotations

import base64
import inspect
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from . import _metadata as metadata
from . import hooks
from ._codec import Arguments
from ._context import Attempt
from ._errors import PermanentError, Unavailable, unfit
from ._io import Io
from ._retry_hints import decide_retry
from ._runtime.outcomes import report
from ._settings import Settings
from ._values import decode
from ._worker import Handler, failure_of, open_record, own_group, queue_records

ONE_ITEM = inspect.signature(lambda item, /: None)
# An annotation that shows that the function was written for one item.
ITEM_TYPES = (str, int, float, bool, bytes, dict)


@dataclass
class BatchItem:
    """Describes one item of a call to a function that has `batch`. It is in `Attempt.items`."""

    task_id: str
    """The id of the item's task. For a queue's message, it is the id of the running task."""
    original_id: str
    """The id of the item's job or message, which is the same in every retry."""
    retry: int
    """It is 0 in the item's first try, 1 in its first retry, and so on."""
    retries_left: int | None
    """The number of the function's `retries` that remain for the item, or `None` for a message."""
    headers: dict[str, str]
    """The strings that the `around_submit` hooks have set for the item."""
    error: BaseException | None = None
    """The exception that the function has returned for the item. An `around_call` hook can read it
    after its `yield`."""


class Item:
    """One job or message of a batch. It has failed once `info.error` is set."""

    def __init__(self, attempt: Attempt, value: Any = None) -> None:
        self.attempt, self.value = attempt, value
        self.result: Any = None
        self.info = BatchItem(
            attempt.task_id,
            attempt.original_id,
            attempt.retry,
            attempt.retries_left,
            metadata.read_headers(attempt._variables.get("TRACESTATE")),
        )

    def entry(self, is_eager: bool) -> dict[str, Any]:
        """Its part of the response. Eager mode needs the exception itself, to raise it."""
        if (error := self.info.error) is None:
            return {"result": self.result}
        if is_eager:
            return {"error": error}
        sys.stderr.write(f"The item of task {self.attempt.task_id} failed.\n")
        return {"error": decode(report(error))}


class BatchHandler(Handler):
    is_batch = True

    def __init__(self, name: str, function: Callable[..., Any], settings: Settings) -> None:
        super().__init__(name, function, settings)
        remedy = f"Give it one parameter for the list of items, as in `def {name}(items: list)`."
        try:
            bound = super().bind([[]], {})
        except TypeError:
            raise TypeError(f"{name}() has batch, but cannot take one list. {remedy}") from None
        self.parameter = bound.signature.parameters[next(iter(bound.arguments))]
        annotation = self.parameter.annotation
        if found := [one for one in ITEM_TYPES if annotation in (one, one.__name__)]:
            raise TypeError(f"{name}() has batch, but takes a {found[0].__name__}. {remedy}")
        self.takes_event = self.needs_event = True
        self.signature = ONE_ITEM

    def bind(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> inspect.BoundArguments:
        if len(args) != 1 or kwargs:
            raise TypeError(
                f"{self.name}() has batch, so each job has exactly one item, and this one has "
                f"{len(args)} positional and {len(kwargs)} keyword arguments. "
                "Pass one positional argument."
            )
        return ONE_ITEM.bind(*args)

    def describe_arguments(self) -> dict[str, Any]:
        item = {**self.describe_parameter(self.parameter), "kind": "positional", "required": True}
        return {"min": 1, "max": 1, "parameters": [item]}

    def require_shape(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], hint: str = ""
    ) -> None:
        try:
            self.bind(args, kwargs)
        except TypeError as error:
            raise unfit(f"Cannot decode the item: {error}") from None

    def info(
        self, attempt: Attempt, args: Sequence[Any], kwargs: Mapping[str, Any]
    ) -> hooks.CallInfo:
        """A hook must not apply a header of one item, such as its tenant, to the others."""
        first, *others = (item.headers for item in attempt.items)
        shared = set(first.items()).intersection(*(headers.items() for headers in others))
        return replace(super().info(attempt, args, kwargs), headers=dict(shared))

    async def call_all(self, io: Io, event: Any, new_attempt: Callable[[], Attempt]) -> Any:
        attempt = new_attempt()
        if "BESSEMER_BATCH" in attempt._variables:
            items = [await self.joined_item(io, one, attempt) for one in event]
            await self.call_items(attempt, items)
            return [item.entry(attempt.is_eager) for item in items]
        if records := queue_records(event):
            items = [self.message_item(record, new_attempt()) for record in records]
        else:
            items = [await self.decoded_item(io, event, attempt, False)]
        await self.call_items(attempt, items)
        if len(items) > 1:
            errors = zip(records, (item.info.error for item in items))
            failures = [failure_of(record, error) for record, error in errors if error is not None]
            return {"batchItemFailures": failures}
        if items[0].info.error is not None:
            raise items[0].info.error
        return None if records else items[0].result

    def message_item(self, record: dict[str, Any], attempt: Attempt) -> Item:
        body = open_record(record, attempt)
        item = Item(attempt)
        try:
            (item.value,), _ = self.convert([body], {})
        except PermanentError as error:
            item.info.error = error
        return item

    async def joined_item(self, io: Io, given: dict[str, Any], call: Attempt) -> Item:
        shared = {
            name: call._variables[name]
            for name in ("BESSEMER_TOKEN", "BESSEMER_EAGER")
            if name in call._variables
        }
        attempt = Attempt({**given["variables"], **shared})
        is_binary = "event_base64" in given
        event = base64.b64decode(given["event_base64"]) if is_binary else given["event"]
        return await self.decoded_item(io, event, attempt, attempt._id != call._id)

    async def decoded_item(self, io: Io, event: Any, attempt: Attempt, has_joined: bool) -> Item:
        """A callback never joins another task's call, whose token would read the wrong group."""
        item, group = Item(attempt), None if has_joined else own_group(attempt)
        try:
            (item.value,), _ = await self.fitting(io, event, attempt, group)
        except (PermanentError, Unavailable) as error:
            item.info.error = error
        except Exception as error:
            item.info.error = PermanentError(f"Cannot decode the item: {error}")
        return item

    async def call_items(self, attempt: Attempt, items: list[Item]) -> None:
        valid = [item for item in items if item.info.error is None]
        if not valid:
            return
        attempt._batch_function, attempt.items = self.name, [item.info for item in valid]

        async def body(attempt: Attempt, arguments: Arguments) -> None:
            self.distribute(await self.apply(attempt, *arguments), valid)

        try:
            await self.call(attempt, [[item.value for item in valid]], {}, body)
        except Exception as error:
            if len(valid) == len(items):
                raise
            # An `error` frame would retry the items that have failed permanently.
            for item in valid:
                item.info.error = error

    def distribute(self, returned: Any, items: list[Item]) -> None:
        if returned is None:
            return
        is_list = isinstance(returned, (list, tuple))
        if not is_list or len(returned) != len(items):
            found = f"a list of {len(returned)}" if is_list else f"a {type(returned).__name__}"
            raise PermanentError(
                f"{self.name}() got a list of {len(items)} and returned {found}. "
                "Return a list with one result or exception for each item, or None."
            )
        for item, entry in zip(items, returned):
            if isinstance(entry, BaseException):
                decide_retry(entry, self.retry_on)
                item.info.error = entry
                continue
            try:
                item.result = self.encode_result(entry, item.attempt)
            except PermanentError as error:
                item.info.error = error
            except Exception as error:  # It comes from the `encode` of a registered type.
                item.info.error = PermanentError(f"Cannot encode the result: {error}")

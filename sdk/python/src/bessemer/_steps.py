"""Durable steps and waits. Each attempt runs the function from the top, with the saved outcomes."""

from __future__ import annotations

import contextlib
import functools
import inspect
import json
import os
import time
from collections.abc import Awaitable, Callable, Iterable
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast, overload

from . import _operations as operations
from . import _schemas as schemas
from ._children import read_children, submit_children
from ._codec import check_flat, is_packed, pack, unpack
from ._config import is_in_task
from ._context import ATTEMPT, Attempt, current
from ._errors import GroupFailed, Mismatch, StepError, TaskFailed, WaitTimeout, unfit
from ._groups import collect_members
from ._io import ASYNCIO, BLOCKING, Io, run
from ._journal import Journal, Suspended, check_name, uses_django
from ._request import Request
from ._tasks import Call
from ._values import Delay, delay_milliseconds, encode

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

    from ._annotations import Converter
    from .django._transactions import StepTransactions

    P = ParamSpec("P")

T = TypeVar("T")

VALUE_BYTES_MAX = 1 << 20
WAIT_DAYS_MAX = 366
DAY_MS = 86_400_000
CALLS = {"step": "step", "sleep": "sleep", "signal": "wait_signal", "tasks": "wait_tasks"}
# Event loop iterations in which a step's error ends the function: about two per nested `gather`.
UNWIND_ITERATIONS = 16
# The step whose function is running. In eager mode, it may be that of the submitting task.
RUNNING: ContextVar[tuple[Journal, str] | None] = ContextVar("bessemer_step", default=None)


@functools.cache
def process_journal() -> Journal:
    """For a script that has the attempt's process to itself. It exits at an open wait."""
    journal = Journal(current())
    journal.unwind, journal.enclosing = SystemExit, []
    return journal


def current_journal(call: str) -> Journal:
    """Outside a task, an empty one whose attempt has no `task_id`."""
    if attempt := ATTEMPT.get():
        attempt._refuse_in_batch(call)
        if attempt._journal:
            return attempt._journal
        if attempt.is_suspended:
            raise Suspended
        raise StepError(
            "Steps and waits work only while a @bessemer.task function runs, and not in a queue "
            "worker, a Celery task or a hook. Submit such a function from here."
        )
    if current().task_id:
        return process_journal()
    if is_in_task():
        raise StepError(
            "Steps and waits need the context of a @bessemer.task function. "
            "Start a thread with contextvars.copy_context().run."
        )
    if running := RUNNING.get():
        return running[0]
    journal = Journal(Attempt({}))
    journal.run = os.urandom(12).hex()
    return journal


def running_step(journal: Journal) -> str | None:
    running = RUNNING.get()
    return running[1] if running and running[0] is journal else None


def journal_for(name: str, kind: str) -> Journal:
    journal = current_journal(f"{CALLS[kind]}({name!r})")
    if outer := running_step(journal):
        raise StepError(f"{name!r} is inside the step {outer!r}. Move it out of that function.")
    if kind != "step" and not journal.attempt.task_id:
        raise StepError(
            f"The wait {name!r} needs a task. Submit the function; "
            "in a test, do so inside bessemer.testing.eager()."
        )
    return journal


def converter_of(function: Callable[..., Any], is_typed: bool) -> Converter | None:
    from ._annotations import step_converter

    return step_converter(function, is_typed)


def decode_value(name: str, text: str, converter: Converter | None) -> Any:
    value = unpack(json.loads(text))
    try:
        return converter.load(value, f"Step {name!r}: the saved result") if converter else value
    except Mismatch as error:
        raise unfit(str(error)) from error.__cause__


def encode_value(name: str, value: object, is_typed: bool, converter: Converter | None) -> str:
    try:
        if converter:
            value = converter.dump(value, f"Step {name!r}: the result")
        packed = pack(value, is_typed)
        check_flat(packed["value"], f"Step {name!r}", "the result", is_typed)
        text = encode(packed if packed["types"] or is_packed(value) else packed["value"])
    except (TypeError, ValueError) as error:
        raise StepError(str(error)) from None
    if (size := len(text.encode())) > VALUE_BYTES_MAX:
        raise StepError(
            f"Step {name!r}: the result has {size:,} bytes of JSON, and the limit is "
            f"{VALUE_BYTES_MAX:,}. Store large data elsewhere, and return its key."
        )
    return text


async def call_step(io: Io, journal: Journal, name: str, function: Callable[[], Any]) -> Any:
    previous = RUNNING.set((journal, name))
    try:
        await journal.until(io, lambda: not journal.exclusive)
        value = function()
        if io is BLOCKING and inspect.iscoroutine(value):
            value.close()
            raise StepError(f"Step {name!r} is async. Use `await bessemer.astep(...)`.")
        return await value if io is ASYNCIO and inspect.isawaitable(value) else value
    except BaseException:
        journal.used.discard(name)  # Nothing is saved, so the caller may try it again.
        raise
    finally:
        RUNNING.reset(previous)


def django_transactions(journal: Journal) -> StepTransactions | None:
    if not (journal.attempt.task_id and uses_django()):
        return None
    from .django._transactions import StepTransactions

    return StepTransactions(journal.enclosing, journal.attempt.is_eager)


def save_at_commit(
    journal: Journal, name: str, transactions: StepTransactions, request: Request[schemas.Step]
) -> bool:
    """Returns False if the step did not write in a transaction, so that it is saved now."""

    def save() -> None:
        run(journal.write(BLOCKING, request))

    async def finish_eager() -> None:
        transactions.finish_eager()

    if not transactions.defer(name, save):
        return False
    journal.deferred[name] = transactions
    if journal.attempt.is_eager:
        journal.attempt._cleanups.append(finish_eager())
    return True


async def run_step(io: Io, name: str, function: Callable[..., Any], args: Any, kwargs: Any) -> Any:
    if not callable(function):
        raise StepError('Pass the function and its arguments: step("charge", charge, order).')
    journal, call = journal_for(name, "step"), object()
    converter = converter_of(function, journal.is_typed)
    try:
        journal.issued.add(call)
        if not (row := await journal.claim(io, name, "step")):
            # Django allows no transaction in an event loop's thread.
            transactions = django_transactions(journal) if io is BLOCKING else None
            started = time.monotonic()
            with transactions.watching() if transactions else contextlib.nullcontext():
                value = await call_step(io, journal, name, lambda: function(*args, **kwargs))
            run_ms = round((time.monotonic() - started) * 1000)
            if not (task := journal.attempt._id):
                return value
            text = encode_value(name, value, journal.is_typed, converter)
            body: schemas.SaveStepRequest = {"name": name, "value": text}
            # A library that fakes the clock must not make the cluster refuse the result.
            if 0 <= run_ms <= WAIT_DAYS_MAX * DAY_MS:
                body["run_ms"] = run_ms
            request = operations.save_step(task, body)
            if transactions and save_at_commit(journal, name, transactions, request):
                return decode_value(name, text, converter)
            row = await journal.write(io, request)
    finally:
        journal.issued.discard(call)
    return decode_value(name, row["value"], converter)


def step(name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Calls the function and saves its result, or returns what an earlier attempt saved.

    The result is always decoded from its JSON, and may have dataclasses and Pydantic models that
    the function's return annotation names. An exception is not saved. A step that writes in a
    Django transaction is saved when that commits. Outside a task, it only calls the function.

    Raises:
        StepError: The name is used twice, or the result has more than 1 MiB of JSON.
    """
    return cast("T", run(run_step(BLOCKING, name, function, args, kwargs)))


@overload
async def astep(
    name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
) -> T: ...
@overload
async def astep(name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
async def astep(name: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """As `step`, for asyncio. Steps with different names may run concurrently."""
    return await run_step(ASYNCIO, name, function, args, kwargs)


async def read_key(io: Io, name: str | None) -> str:
    journal = current_journal("step_key()")
    if name is None and (name := running_step(journal)) is None:
        raise StepError("Outside a step's function, step_key needs the step's name.")
    check_name(name)
    if not journal.run:
        await journal.load(io)
    return journal.key(name)


def step_key(name: str | None = None) -> str:
    """Returns an idempotency key of 32 hex digits for the running step, or for the named one.

    It is the same in every attempt and retry, until a fresh retry. Outside a task, it is random.
    """
    return run(read_key(BLOCKING, name))


async def astep_key(name: str | None = None) -> str:
    """Returns an idempotency key of 32 hex digits for the running step, or for the named one.

    It is the same in every attempt and retry, until a fresh retry. Outside a task, it is random.
    """
    return await read_key(ASYNCIO, name)


def wait_milliseconds(name: str, duration: Delay) -> int:
    try:
        ms = delay_milliseconds(duration, f"The duration of {name!r}")
    except ValueError as error:
        raise StepError(str(error)) from None
    if ms > WAIT_DAYS_MAX * DAY_MS:
        raise StepError(f"The wait {name!r} is longer than {WAIT_DAYS_MAX} days. Split it.")
    return ms


def refuse_in_transaction(journal: Journal, name: str) -> None:
    """A suspended task cannot save a step, so a commit after the wait would repeat that step."""
    for unsaved, transactions in journal.deferred.items():
        is_open = any(map(transactions.is_open, transactions.callbacks))
        if is_open and not transactions.is_rolled_back():
            raise StepError(
                f"The wait {name!r} is inside the transaction in which step {unsaved!r} wrote. "
                "Move the wait after the transaction."
            )


async def wait(
    io: Io, name: str, kind: str, timeout: Delay | None, calls: list[Call[Any]] | None = None
) -> schemas.Step | None:
    """Returns the outcome, or suspends the task. None for an empty list of calls."""
    body: Any = {"name": name, "kind": kind}
    if timeout is not None or kind == "sleep":
        body["timeout_ms"] = wait_milliseconds(name, cast("Delay", timeout))
    journal = journal_for(name, kind)
    row = await journal.claim(io, name, kind)
    if not row and calls == []:
        return None
    if not row or row["state"] == "open":
        owner = object()
        try:
            await io.sleep(0)  # The other steps of a `gather` go first.
            await journal.until(io, lambda: not journal.issued and journal.acquire(owner))
            for _ in range(UNWIND_ITERATIONS if io is ASYNCIO else 0):
                await io.sleep(0)
            await journal.until(io, lambda: True)  # Raises if the function has failed meanwhile.
            if io is ASYNCIO:
                from ._races import refuse_race  # It imports asyncio.

                refuse_race(journal, name)
            refuse_in_transaction(journal, name)
            if calls is not None:
                await journal.attempt._outlet.flush(io)  # These items precede the children's.
                known = row and row["group"]
                body["group"] = known or await submit_children(io, journal, name, calls)
            row = await journal.write(io, operations.begin_wait(journal.attempt._id, body))
        finally:
            journal.release(owner)
    if row["state"] == "timed_out":
        raise WaitTimeout(f"The wait {name!r} timed out.")
    return row


def sleep(name: str, duration: Delay) -> None:
    """Suspends the task for up to 366 days, or until a `datetime` that has a time zone.

    A duration is counted from when an attempt first reached this call.
    """
    run(wait(BLOCKING, name, "sleep", duration))


async def asleep(name: str, duration: Delay) -> None:
    """Suspends the task for up to 366 days, or until a `datetime` that has a time zone.

    A duration is counted from when an attempt first reached this call.
    """
    await wait(ASYNCIO, name, "sleep", duration)


async def signal_value(io: Io, name: str, timeout: Delay | None, hint: object) -> Any:
    row = await wait(io, name, "signal", timeout)
    assert row
    # Never unpacked: its sender must not choose which decoders run.
    value = json.loads(row["value"])
    if hint is None:
        return value
    from ._annotations import signal_converter

    try:
        return signal_converter(hint).load(value, f"Signal {name!r}: the value")
    except Mismatch as error:
        raise StepError(str(error)) from error.__cause__


@overload
def wait_signal(name: str, timeout: Delay | None = None) -> Any: ...
@overload
def wait_signal(name: str, timeout: Delay | None = None, *, type: type[T]) -> T: ...
def wait_signal(name: str, timeout: Delay | None = None, *, type: Any = None) -> Any:
    """Suspends the task until it has this signal, and returns the signal's value.

    Args:
        type: Checks the value, and converts it to this type, such as a dataclass or a Pydantic
            model. By default, the value is returned as JSON.

    Raises:
        WaitTimeout: The timeout has passed. It is 366 days by default and at most.
        StepError: The value does not fit `type`.
    """
    return run(signal_value(BLOCKING, name, timeout, type))


@overload
async def await_signal(name: str, timeout: Delay | None = None) -> Any: ...
@overload
async def await_signal(name: str, timeout: Delay | None = None, *, type: type[T]) -> T: ...
async def await_signal(name: str, timeout: Delay | None = None, *, type: Any = None) -> Any:
    """Suspends the task until it has this signal, and returns the signal's value.

    Args:
        type: Checks the value, and converts it to this type, such as a dataclass or a Pydantic
            model. By default, the value is returned as JSON.

    Raises:
        WaitTimeout: The timeout has passed. It is 366 days by default and at most.
        StepError: The value does not fit `type`.
    """
    return await signal_value(ASYNCIO, name, timeout, type)


async def child_results(
    io: Io, name: str, calls: Iterable[Call[Any]], timeout: Delay | None, with_failures: bool
) -> list[Any]:
    children = collect_members(calls)
    if any(call._client for call in children):
        raise StepError(f"The calls of {name!r} use the task's token. Remove the option client.")
    journal = journal_for(name, "tasks")
    if not (row := await wait(io, name, "tasks", timeout, children)):
        return []
    try:
        results = await read_children(io, journal, children, row)
        for result in () if with_failures else results:
            if isinstance(result, TaskFailed):
                raise result
        return results
    except (TaskFailed, GroupFailed) as error:
        vars(error)["bessemer_retry"] = False  # A retry would get the same outcome.
        raise
    except Mismatch as error:
        raise unfit(f"The wait {name!r}: {error}") from error.__cause__


@overload
def wait_tasks(
    name: str,
    calls: Iterable[Call[T]],
    timeout: Delay | None = None,
    *,
    return_exceptions: Literal[False] = False,
) -> list[T]: ...
@overload
def wait_tasks(
    name: str,
    calls: Iterable[Call[T]],
    timeout: Delay | None = None,
    *,
    return_exceptions: bool,
) -> list[T | TaskFailed]: ...
def wait_tasks(
    name: str,
    calls: Iterable[Call[T]],
    timeout: Delay | None = None,
    *,
    return_exceptions: bool = False,
) -> list[Any]:
    """Submits the calls once, suspends the task until all have ended, and returns their results.

    This frees the task's slot. A task that waits with `TaskHandle.result` or `Function.invoke`
    occupies its slot for the whole wait.

    Raises:
        TaskFailed: A child failed. With `return_exceptions`, the failures are in the list instead.
        WaitTimeout: The timeout has passed. The children continue.
        StepError: The calls differ from those of an earlier attempt.
    """
    return run(child_results(BLOCKING, name, calls, timeout, return_exceptions))


@overload
async def await_tasks(
    name: str,
    calls: Iterable[Call[T]],
    timeout: Delay | None = None,
    *,
    return_exceptions: Literal[False] = False,
) -> list[T]: ...
@overload
async def await_tasks(
    name: str,
    calls: Iterable[Call[T]],
    timeout: Delay | None = None,
    *,
    return_exceptions: bool,
) -> list[T | TaskFailed]: ...
async def await_tasks(
    name: str,
    calls: Iterable[Call[T]],
    timeout: Delay | None = None,
    *,
    return_exceptions: bool = False,
) -> list[Any]:
    """Submits the calls once, suspends the task until all have ended, and returns their results.

    This frees the task's slot. A task that waits with `TaskHandle.result` or `Function.invoke`
    occupies its slot for the whole wait.

    Raises:
        TaskFailed: A child failed. With `return_exceptions`, the failures are in the list instead.
        WaitTimeout: The timeout has passed. The children continue.
        StepError: The calls differ from those of an earlier attempt.
    """
    return await child_results(ASYNCIO, name, calls, timeout, return_exceptions)

"""Code that runs when a task process starts, around each submit, and around each call.

An `around` hook takes an info object, and is either a generator that yields once, or a function
that returns a context manager. The hook that was registered first is the outermost. A hook sees an
exception from the code that it surrounds, and may raise a different exception, but it cannot
suppress the exception.

An `on_start` hook may be an `async def`, for example to open a connection pool. An `around_call`
hook may be an asynchronous generator, or return an asynchronous context manager. Both run on the
event loop of the process's tasks, even around a synchronous function. That loop may be paused
between tasks, so do not rely on it for background work.
"""

from __future__ import annotations

import contextlib
import contextvars
import inspect
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar, Union

from ._context import Attempt
from ._io import run as run_blocking
from ._loops import LoopWait, resolve, wait_here

__all__ = ["CallInfo", "SubmitInfo", "around_call", "around_submit", "on_start", "remove"]


@dataclass
class SubmitInfo:
    """A call that is being submitted. A hook may change `options` and `headers`."""

    name: str
    """The name of the function."""
    args: Sequence[Any]
    """The positional arguments."""
    kwargs: Mapping[str, Any]
    """The keyword arguments."""
    options: dict[str, Any]
    """The options of `Function.options`, with durations in seconds."""
    headers: dict[str, str] = field(default_factory=dict)
    """Strings for the `around_call` hooks. Together they can have 350 bytes after compression.
    Beyond that size, the submit raises `ValueError`, which names the largest header."""
    id: str = ""
    """The task's id, after the `yield`. A group's callback has none."""


@dataclass
class CallInfo:
    """A call of a function by its task. A queue worker makes one for each message.

    A function that has `batch` gets one call for all its items. `args` then has their list, and
    `headers` has only what all items agree on. `attempt.items` has each item's headers and error.
    """

    name: str
    """The name of the function."""
    args: Sequence[Any]
    """The positional arguments."""
    kwargs: Mapping[str, Any]
    """The keyword arguments."""
    headers: dict[str, str]
    """The strings that the `around_submit` hooks have set."""
    traceparent: str | None
    """The W3C trace context of the task or the message."""
    tracestate: str | None
    """The W3C vendor data of `traceparent`."""
    attempt: Attempt
    """The object that `current` returns."""


Scope = Union[Iterator[Any], contextlib.AbstractContextManager[Any]]
AsyncScope = Union[AsyncIterator[Any], contextlib.AbstractAsyncContextManager[Any]]
Start = TypeVar("Start", bound=Callable[[], object])
AroundSubmit = TypeVar("AroundSubmit", bound=Callable[[SubmitInfo], Scope])
AroundCall = TypeVar(
    "AroundCall", bound=Union[Callable[[CallInfo], Scope], Callable[[CallInfo], AsyncScope]]
)

_starts: list[Any] = []
_started: list[Any] = []
_submits: list[Any] = []
_calls: list[Any] = []


def _add(hooks: list[Any], hook: object) -> None:
    if not callable(hook):
        raise TypeError(f"A hook must be a function, not {hook!r}.")
    if hook not in hooks:
        hooks.append(hook)


def on_start(hook: Start) -> Start:
    """Runs the hook once in each process that runs tasks, before the first task.

    The hook takes no argument. If it raises an exception, it is run again.
    """
    if inspect.isasyncgenfunction(hook):
        raise TypeError(f"The start hook {hook!r} must return. Remove its yield.")
    _add(_starts, hook)
    return hook


def around_submit(hook: AroundSubmit) -> AroundSubmit:
    """Runs the hook around each submit or invoke, and once for each call in a batch or a group.

    The hook gets a `hooks.SubmitInfo`. It does not run for a schedule. It must be synchronous,
    because a submitter may have no event loop.
    """
    if inspect.iscoroutinefunction(hook) or inspect.isasyncgenfunction(hook):
        raise TypeError(
            f"A submit hook must be a function that is not async, not {hook!r}, because a "
            "submitter may have no event loop. Define it with `def`."
        )
    _add(_submits, hook)
    return hook


def around_call(hook: AroundCall) -> AroundCall:
    """Runs the hook around the function whenever a task calls the function.

    The hook gets a `hooks.CallInfo`. It does not run when your code calls the function directly. A
    call that stops at a durable wait raises nothing in the hook, and has `attempt.is_suspended`.
    """
    if inspect.iscoroutinefunction(hook):
        raise TypeError(f"The hook {hook!r} must yield once, or return a context manager.")
    _add(_calls, hook)
    return hook


def remove(hook: object) -> None:
    """Removes a hook of any kind. It does nothing if the hook is not registered."""
    for hooks in _starts, _started, _submits, _calls:
        hooks[:] = [one for one in hooks if one != hook]


def start() -> None:
    """Runs the start hooks that have not yet succeeded. The SDK and the loader call it."""
    _start_blocking(wait_here)


def _start_blocking(wait: LoopWait) -> None:
    if len(_started) != len(_starts):
        run_blocking(_start(wait))


async def _start(wait: LoopWait | None) -> None:
    for hook in _starts:
        if hook not in _started:
            _started.append(hook)  # In eager mode, a hook that submits comes back here.
            try:
                if inspect.isawaitable(result := hook()):
                    await resolve(wait, result, contextvars.copy_context())
            except BaseException:
                _started.remove(hook)
                raise


def _enter(
    stack: contextlib.ExitStack,
    hook: Callable[[Any], Any],
    info: object,
    run: Callable[..., Any] = lambda function, *args: function(*args),
) -> None:
    """`run` selects the hook's context variables."""
    _enter_scope(stack, hook, run(hook, info), run)


def _enter_scope(
    stack: contextlib.ExitStack | contextlib.AsyncExitStack,
    hook: object,
    made: Any,
    run: Callable[..., Any] = lambda function, *args: function(*args),
) -> None:
    scope = contextlib.contextmanager(lambda: made)() if inspect.isgenerator(made) else made
    if not hasattr(scope, "__enter__"):
        raise TypeError(f"The hook {hook!r} must yield once, or return a context manager.")

    def leave(*error: object) -> None:
        run(scope.__exit__, *error)

    run(scope.__enter__)
    stack.push(leave)


async def _enter_call(
    stack: contextlib.AsyncExitStack, hook: Callable[[CallInfo], Any], info: CallInfo
) -> None:
    made = hook(info)
    scope = contextlib.asynccontextmanager(lambda: made)() if inspect.isasyncgen(made) else made
    if hasattr(scope, "__enter__") or not hasattr(scope, "__aenter__"):
        return _enter_scope(stack, hook, made)
    wait, context = info.attempt._wait, contextvars.copy_context()

    async def leave(*error: Any) -> None:
        await resolve(wait, scope.__aexit__(*error), context)

    await resolve(wait, scope.__aenter__(), context)
    stack.push_async_exit(leave)

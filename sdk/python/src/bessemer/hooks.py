"""Code that runs when a task process starts, around each submit, and around each call.

An `around` hook takes an info object, and is a generator function that yields once or returns a
context manager. The first one registered is outermost. It sees an exception but cannot suppress it.
Start hooks and call hooks may be asynchronous, and then run on the tasks' event loop.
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
    args: Sequence[Any]
    kwargs: Mapping[str, Any]
    options: dict[str, Any]
    """As for `Function.options`, with durations in seconds."""
    headers: dict[str, str] = field(default_factory=dict)
    """For `CallInfo.headers`: up to 350 bytes after compression, or the submit raises."""
    id: str = ""
    """The task's id, once the submit has succeeded. A group's callback has none."""


@dataclass
class CallInfo:
    """A call of a function by its task. A queue worker makes one for each message."""

    name: str
    args: Sequence[Any]
    kwargs: Mapping[str, Any]
    headers: dict[str, str]
    traceparent: str | None
    tracestate: str | None
    attempt: Attempt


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
    """Runs it once in each task process, before the first call. If it raises, it is run again."""
    if inspect.isasyncgenfunction(hook):
        raise TypeError(f"The start hook {hook!r} must return. Remove its yield.")
    _add(_starts, hook)
    return hook


def around_submit(hook: AroundSubmit) -> AroundSubmit:
    """Runs it around each submit and invoke, also for each call of a batch or a group."""
    if inspect.iscoroutinefunction(hook) or inspect.isasyncgenfunction(hook):
        raise TypeError(
            f"A submit hook must be a function that is not async, not {hook!r}, because a "
            "submitter may have no event loop. Define it with `def`."
        )
    _add(_submits, hook)
    return hook


def around_call(hook: AroundCall) -> AroundCall:
    """Runs it around each call of a function by a task, but not around a direct call.

    A call that stops at a durable wait raises nothing here, and has `attempt.is_suspended`.
    """
    if inspect.iscoroutinefunction(hook):
        raise TypeError(f"The hook {hook!r} must yield once, or return a context manager.")
    _add(_calls, hook)
    return hook


def remove(hook: object) -> None:
    """Does nothing if the hook is not registered."""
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

"""Lets the code around a synchronous function wait for awaitables on the tasks' event loop."""

from __future__ import annotations

import contextlib
import contextvars
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator
from typing import Any

# Runs a coroutine on the tasks' event loop, and blocks the calling thread until it has ended.
LoopWait = Callable[[Coroutine[Any, Any, Any]], Any]


def wait_here(work: Coroutine[Any, Any, Any]) -> Any:
    """The `LoopWait` where no loader provides one. It uses this thread's loop."""
    import asyncio

    loop = None
    with contextlib.suppress(RuntimeError):
        loop = asyncio.get_event_loop()
    if loop is None or loop.is_closed():
        asyncio.set_event_loop(loop := asyncio.new_event_loop())
    if loop.is_running():
        return asyncio.run_coroutine_threadsafe(work, loop).result()
    return loop.run_until_complete(work)


@types.coroutine
def in_context(work: Awaitable[Any], context: contextvars.Context) -> Generator[Any, Any, Any]:
    """Awaits `work` with these context variables. An asyncio task would use a copy of them."""
    steps = awaited(work)
    thrown: BaseException | None = None
    try:
        while True:
            if thrown is None:
                future = context.run(steps.send, None)
            else:
                future = context.run(steps.throw, thrown)
            try:
                thrown = None
                yield future
            except BaseException as error:
                thrown = error
    except StopIteration as stop:
        return stop.value


async def awaited(work: Awaitable[Any]) -> Any:
    return await work


async def resolve(wait: LoopWait | None, work: Awaitable[Any], context: contextvars.Context) -> Any:
    """Awaits a hook's `work`, so that the caller sees the context variables that it sets.

    Without `wait`, the caller is already on the loop. Otherwise `work` runs in `context`, which
    must be the same for both halves of a hook, or the second could not reset a variable.
    """
    if wait is None:
        return await work
    try:
        return wait(awaited(in_context(work, context)))
    finally:
        for variable, value in context.items():
            variable.set(value)

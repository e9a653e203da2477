"""Keeps asyncio's combinators from giving a durable wait a wrong outcome.

A wait ends the attempt, so asyncio can neither race it nor limit its time, and must not take its
suspension for its end. asyncio has no public way to find what awaits a task, so this module reads
private attributes, and finds nothing where they are missing.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from types import FrameType
from typing import Any

from ._errors import StepError
from ._journal import FUNCTION, Journal, Suspended

RACED = (
    "asyncio.wait cannot return the first of several durable waits, because the task would be "
    "suspended until {!r} ends. Wait for one signal, and let its value say which event happened."
)
LIMITED = (
    "A timeout of asyncio cannot end the durable wait {!r}, because the task would be suspended. "
    "Give await_signal or await_tasks the argument timeout=..., and catch bessemer.WaitTimeout."
)
MODULES = ("asyncio.tasks", "asyncio.taskgroups")


def frames_of(task: Any) -> Iterator[FrameType]:
    """Innermost first."""
    if task is asyncio.current_task():
        running: FrameType | None = sys._getframe()
        while running:
            yield running
            running = running.f_back
        return
    frames, coroutine = [], task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        frames.append(frame)
        coroutine = coroutine.cr_await
    yield from reversed(frames)


def calls_of(task: Any) -> Iterator[tuple[str, Any]]:
    """The name and the variables of each function of asyncio that the task is in.

    In eager mode, the submitter's frames enclose the function. They are left out.
    """
    for frame in frames_of(task):
        module = frame.f_globals.get("__name__")
        if module == f"{__package__}._worker":
            return
        if module in MODULES:
            yield frame.f_code.co_name, frame.f_locals


def awaits_current(future: Any) -> bool:
    """Whether it is the current task, or awaits that task directly or through others."""
    if future is asyncio.current_task():
        return True
    inner = [*getattr(future, "_children", ()), getattr(future, "_fut_waiter", None)]
    for _, given in calls_of(future) if isinstance(future, asyncio.Task) else ():
        inner += [given.get("fut"), *getattr(given.get("self"), "_tasks", ())]
        inner += given["fs"] if isinstance(given.get("fs"), set) else ()
    return any(map(awaits_current, filter(None, inner)))


def awaiting_tasks(journal: Journal) -> list[Any]:
    """The function's other tasks that await the current one."""

    def is_own(task: Any) -> bool:
        callbacks = getattr(getattr(task, "_fut_waiter", None), "_callbacks", None) or ()
        return any(context.get(FUNCTION) is journal for _, context in callbacks)

    return [task for task in asyncio.all_tasks() if is_own(task) and awaits_current(task)]


def find_misuse(journal: Journal, tasks: list[Any]) -> str | None:
    for task in asyncio.current_task(), *tasks:
        for name, given in calls_of(task):
            is_first = name == "wait" and given.get("return_when") == asyncio.FIRST_COMPLETED
            if is_first and len(given["fs"]) > 1:
                return RACED
            if name in ("wait", "wait_for") and given.get("timeout") is not None:
                return LIMITED
    # `asyncio.timeout` has no frame, only a timer.
    for timer in getattr(asyncio.get_running_loop(), "_scheduled", ()):
        owner = getattr(getattr(timer, "_callback", None), "__self__", None)
        is_timeout = type(owner).__module__ == "asyncio.timeouts"
        is_own = is_timeout and timer._context.get(FUNCTION) is journal
        if is_own and awaits_current(getattr(owner, "_task", None)):
            return LIMITED
    return None


def ignore_outcome(task: asyncio.Future[Any]) -> None:
    """Otherwise asyncio logs an exception that nothing has read, in a later task."""
    task.add_done_callback(lambda done: done.cancelled() or done.exception())


def raise_in(tasks: list[Any], error: BaseException) -> None:
    """`asyncio.wait` and `gather` would return as if the wait had ended, so they raise instead."""
    for task in tasks:
        waited = [given["fs"] for name, given in calls_of(task) if name == "wait"]
        waiter = task._fut_waiter
        if (waited or hasattr(waiter, "_children")) and not waiter.done():
            waiter.set_exception(error)
            for one in task, *(waited[0] if waited else ()):
                ignore_outcome(one)


def refuse_race(journal: Journal, name: str) -> None:
    """Raises StepError if asyncio races the wait that is about to begin, or limits its time."""
    tasks = awaiting_tasks(journal)
    if message := find_misuse(journal, tasks):
        raise_in(tasks, StepError(message.format(name)))
        raise StepError(message.format(name))


def unwind(journal: Journal) -> None:
    """Passes the current task's suspension on to the tasks that await it."""
    raise_in(awaiting_tasks(journal), Suspended())

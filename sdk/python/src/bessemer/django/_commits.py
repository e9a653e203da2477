"""Finds the caller's open transactions, and runs callbacks when they commit.

Django announces only the commit of an outermost `atomic` block. This module adds two more: that of
a manual transaction, and the end of a block inside a transaction that does not count.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from asgiref.sync import AsyncToSync
from django.conf import settings
from django.db import connections

from .._client import LOG
from .._context import running_attempt
from .._errors import Unavailable
from .._io import BLOCKING, Io

T = TypeVar("T")


def thread_connections() -> list[Any]:
    return list(connections.all(initialized_only=True)) if settings.configured else []


def counts(block: Any) -> bool:
    """A test's transaction never commits, and an eager task would have had its own connection."""
    attempt = running_attempt()
    journal = attempt._journal if attempt and attempt.is_eager else None
    return not (getattr(block, "_from_testcase", False) or (journal and block in journal.enclosing))


def is_manual(connection: Any) -> bool:
    if connection.in_atomic_block:
        return not connection.commit_on_exit
    return connection.connection is not None and not connection.autocommit


def final_savepoint(connection: Any) -> str | None:
    """Inside blocks that do not count, the savepoint whose release stands for the commit."""
    pairs = zip(reversed(connection.atomic_blocks), reversed(connection.savepoint_ids))
    ids = [id for block, id in pairs if id and counts(block)]
    return ids[-1] if ids else None


def is_open(connection: Any) -> bool:
    if all(map(counts, connection.atomic_blocks)):
        return bool(connection.in_atomic_block) or is_manual(connection)
    return final_savepoint(connection) is not None


def open_connections() -> list[Any]:
    return [one for one in thread_connections() if is_open(one)]


class EarlierSavepoints:
    """The savepoints whose rollback undoes what is written now. Django numbers them in order.

    Its own set for a callback lacks those of `transaction.savepoint()`.
    """

    def __init__(self, connection: Any) -> None:
        self.count = connection.savepoint_state

    def __contains__(self, id: str) -> bool:
        number = id.rpartition("_x")[2]
        return number.isdecimal() and int(number) <= self.count


class Callback:
    """Runs once at the commit. It waits in Django's own list, from which a rollback removes it."""

    def __init__(self, connection: Any, function: Callable[[], Any], *, is_literal: bool) -> None:
        """With `is_literal`, a test's transaction counts, as it does for Django's `on_commit`."""
        self.connection, self.function, self.has_run = connection, function, False
        self.__qualname__ = "bessemer"  # For Django's log.
        # The method of the connection, and its arguments, that commit without Django's notice.
        self.trigger: tuple[object, ...] = ()
        if not is_literal and not all(map(counts, connection.atomic_blocks)):
            self.trigger = "savepoint_commit", final_savepoint(connection)
        elif is_manual(connection):
            self.trigger = ("commit",)
        if self.trigger:
            watch(connection, str(self.trigger[0]))
        if self.trigger or connection.in_atomic_block:
            survive_failing_hooks(connection)
            connection.run_on_commit.append((EarlierSavepoints(connection), self, False))
        else:
            self()

    def __call__(self) -> None:
        if not self.has_run:
            self.has_run = True
            self.function()

    def is_dropped(self) -> bool:
        waiting = (entry[1] for entry in reversed(self.connection.run_on_commit))
        return not self.has_run and self not in waiting


@contextlib.contextmanager
def finishing(waiting: list[Any]) -> Iterator[None]:
    """If a hook raises, runs the callbacks among the hooks that are still `waiting`."""
    try:
        yield
    except Exception as first:
        rest, error = [one[1] for one in waiting if isinstance(one[1], Callback)], first
        # During an outage, each further callback would wait for its own timeout.
        while rest and not isinstance(error, Unavailable):
            try:
                rest.pop(0)()
            except Exception as failure:
                LOG.exception("A submit or a step of a committed transaction has failed.")
                error = failure
        if rest:
            LOG.error("%d further submits or steps were not sent at the commit.", len(rest))
        raise


def survive_failing_hooks(connection: Any) -> None:
    """Django drops the hooks after one that raises, although the transaction has committed."""
    if hasattr(plain := connection.run_and_clear_commit_hooks, "runs_callbacks"):
        return

    @functools.wraps(plain)
    def run() -> None:
        connection.validate_no_atomic_block()
        with finishing(connection.run_on_commit):
            plain()

    vars(run)["runs_callbacks"] = True
    connection.run_and_clear_commit_hooks = run


def watch(connection: Any, method: str) -> None:
    if hasattr(plain := getattr(connection, method), "runs_callbacks"):
        return

    @functools.wraps(plain)
    def commit(*args: object) -> None:
        plain(*args)
        due, kept = list[Any](), list[Any]()
        for entry in connection.run_on_commit:
            is_due = isinstance(entry[1], Callback) and entry[1].trigger == (method, *args)
            (due if is_due else kept).append(entry)
        if due:
            connection.run_on_commit = kept
            with autocommit(connection):
                with finishing(due):
                    while due:
                        due.pop(0)[1]()

    vars(commit)["runs_callbacks"] = True
    setattr(connection, method, commit)


@contextlib.contextmanager
def autocommit(connection: Any) -> Iterator[None]:
    """After a manual commit, a callback's statements must not begin the next transaction."""
    if connection.in_atomic_block or connection.autocommit:
        yield
        return
    # Otherwise Django would run the application's own callbacks earlier than it does by itself.
    flag, connection.run_commit_hooks_on_set_autocommit_on = (
        connection.run_commit_hooks_on_set_autocommit_on,
        False,
    )
    connection.set_autocommit(True)
    try:
        yield
    finally:
        connection.set_autocommit(False)
        connection.run_commit_hooks_on_set_autocommit_on = flag


@contextlib.contextmanager
def outside_event_loop() -> Iterator[None]:
    """Django hides a thread's connections from a loop that the thread runs, as in `asyncio.run`."""
    loop = asyncio._get_running_loop()
    asyncio._set_running_loop(None)
    try:
        yield
    finally:
        asyncio._set_running_loop(loop)


async def where_open(io: Io, function: Callable[[], T]) -> T | None:
    """Calls the function where the caller's transaction is open. Returns None if there is none.

    A coroutine is in the transaction of the synchronous code that waits for it.
    """
    if open_connections():
        return function()
    if not asyncio._get_running_loop():
        return None
    with outside_event_loop():
        if open_connections():
            return function()
    if not (caller := getattr(AsyncToSync.executors, "current", None)):
        return None
    try:
        future = caller.submit(
            contextvars.copy_context().run, lambda: function() if open_connections() else None
        )
    except RuntimeError:  # The coroutine has outlived its caller, or runs in the caller's thread.
        return None
    result: T | None = future.result() if io is BLOCKING else await asyncio.wrap_future(future)
    return result

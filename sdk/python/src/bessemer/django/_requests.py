"""Finds the transactions of a request that take no part in it.

`ATOMIC_REQUESTS` opens a transaction on each such database, whether or not the view uses it. A job
that waited for an unused one could be lost after the commit of the data that it belongs to.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from django.core.signals import request_finished, request_started
from django.db import connections

from ._commits import counts
from ._transactions import READ


class WriteObserver:
    """An execute wrapper that a connection has for the time of one request."""

    has_written = False

    def __call__(self, execute: Any, sql: object, params: Any, many: bool, context: Any) -> Any:
        # Statements that set up the connection or begin the transaction come before the block.
        self.has_written |= context["connection"].in_atomic_block and not READ.match(str(sql))
        return execute(sql, params, many, context)


def observe_requests() -> None:
    if len(atomic_aliases()) > 1:
        request_started.connect(begin)
        request_finished.connect(end)


def atomic_aliases() -> list[str]:
    return [alias for alias, given in connections.settings.items() if given["ATOMIC_REQUESTS"]]


def begin(**_: object) -> None:
    end()
    for alias in atomic_aliases():
        # Django removes the application's own wrappers from the end of this list.
        connections[alias].execute_wrappers.insert(0, WriteObserver())


def end(**_: object) -> None:
    for alias in atomic_aliases():
        if observer := observer_of(connections[alias]):
            connections[alias].execute_wrappers.remove(observer)


def observer_of(connection: Any) -> WriteObserver | None:
    return next((it for it in connection.execute_wrappers if isinstance(it, WriteObserver)), None)


def without_unused(among: Sequence[Any], has_outbox: Callable[[Any], object]) -> Sequence[Any]:
    """Keeps at least one of the request's transactions, so that a failing view cancels the job."""
    observers = {one: observer for one in among if (observer := observer_of(one))}
    used = [
        one
        for one, observer in observers.items()
        if observer.has_written or sum(map(counts, one.atomic_blocks)) > 1
    ]
    kept = used or list(filter(has_outbox, observers)) or list(observers)
    return [one for one in among if one in kept or one not in observers]

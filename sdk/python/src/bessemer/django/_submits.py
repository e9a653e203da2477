"""Makes a submit part of the caller's transaction.

The submit is written to the outbox of that transaction's database. Without an outbox there, it is
sent at the commit. With several open transactions, it waits for all of them, and is written in the
one that ends last.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable, Sequence
from typing import Any

from asgiref.sync import async_to_sync
from django.db import DEFAULT_DB_ALIAS, connections

from .._batches import send_batches
from .._client import Client
from .._functions import defined
from .._io import ASYNCIO, Io
from .._tasks import common_client
from ..outbox._format import Row
from ..outbox._table import MYSQL
from ..outbox._work import Batch, Prepared, calls_of, prepare
from ..outbox._writer import Wait, wait_blocking
from ._commits import Callback, is_open, open_connections, where_open
from ._handles import handles_of
from ._requests import without_unused
from .outbox._database import DjangoOutbox, Target, target_of

# MySQL refuses a statement of more than 16 MiB by default, and escaping may double the size.
ROW_BYTES_MAX = 8_000_000


def followed(using: str | None) -> list[Any]:
    """The connections whose commits an explicit form waits for. It may be in no transaction."""
    preferred = connections[using or DEFAULT_DB_ALIAS]
    return [preferred] if is_open(preferred) else open_connections() or [preferred]


class Submission:
    """One submit, from its transaction until it is sent."""

    def __init__(self, prepared: Prepared, client: Client, *, needs_outbox: bool = False) -> None:
        self.prepared, self.client, self.needs_outbox = prepared, client, needs_outbox
        self.row: Row | None = None
        self.outbox: DjangoOutbox | None = None
        """Where the row is, until it is known to be sent."""
        self.on_commit: Callable[[], object] = lambda: None
        self.callbacks: list[Callback] = []

    def is_open(self) -> bool:
        return not self.is_rolled_back() and not all(one.has_run for one in self.callbacks)

    def is_rolled_back(self) -> bool:
        return any(one.is_dropped() for one in self.callbacks)

    def join(self, among: Sequence[Any]) -> None:
        """Raises now, while the transactions can be rolled back, whatever would fail later."""
        among = without_unused(among, target_of)
        targets = [target_of(one, is_required=self.needs_outbox) for one in among]
        if any(targets):
            self.row = self.prepared.row()
            is_mysql = any(one and one.table.vendor in MYSQL for one in targets)
            if is_mysql and not self.needs_outbox and len(self.row.body) > ROW_BYTES_MAX:
                raise ValueError(
                    f"The submit needs an outbox row of {len(self.row.body):,} bytes, and the "
                    f"limit on MySQL is {ROW_BYTES_MAX:,}. Split it into several submits."
                )
        self.prepared.follow(self.is_rolled_back)
        if len(among) == 1:
            return self.write(among[0], targets[0])
        # Django does not record which block is the outermost, so the first commits show it.
        waiting = dict(zip(among, targets))

        def committed(connection: Any) -> None:
            del waiting[connection]
            if len(waiting) == 1 and not self.is_rolled_back():
                ((last, target),) = waiting.items()
                if not last.needs_rollback:
                    self.write(last, target)

        for one in among:
            self.await_commit(one, functools.partial(committed, one))

    def await_commit(self, connection: Any, function: Callable[[], object]) -> None:
        # An explicit form in a test's transaction waits for `captureOnCommitCallbacks`.
        self.callbacks.append(Callback(connection, function, is_literal=not is_open(connection)))

    def write(self, connection: Any, target: Target | None) -> None:
        if target and self.row:
            target.outbox._insert(target.table, self.row, will_send=True)
            self.outbox = target.outbox

        def send() -> None:
            if not (target and self.row):
                self.waiter()(self.send_directly)
            elif target.outbox._writer.send(target.table, [self.row.id], self.waiter()):
                self.outbox = None
            self.on_commit()

        self.await_commit(connection, send)

    async def send_directly(self, io: Io) -> list[Any]:
        prepared = self.prepared
        key = prepared.group.key if prepared.group else prepared.key
        return await send_batches(io, self.client, prepared.requests, key)

    def waiter(self) -> Wait:
        """The queries of an eager `async def` must run in the thread of the test's transaction."""
        if Client._substitute and not asyncio._get_running_loop():
            codes = {task["code"] for one in self.prepared.requests for task in one.tasks()}
            if any(one and one._handler.is_async for one in map(defined, codes)):
                return lambda operation: async_to_sync(operation)(ASYNCIO)
        return wait_blocking


def submit(
    batch: Batch,
    among: Sequence[Any],
    key: str | None = None,
    *,
    needs_outbox: bool = False,
    on_commit: Callable[[list[Any]], object] = lambda handles: None,
) -> list[Any]:
    """Returns the handles, which `on_commit` gets too."""
    client = common_client(calls_of(batch))
    with prepare(batch, client, key, has_early_ids=True) as prepared:
        submission = Submission(prepared, client, needs_outbox=needs_outbox)
        handles = handles_of(submission)
        submission.on_commit = lambda: on_commit(handles)
        submission.join(among)
    return handles


def write_row(prepared: Prepared, client: Client, using: str | None) -> str:
    """For the callers that need an outbox, and no handle. Returns the row's id."""
    submission = Submission(prepared, client, needs_outbox=True)
    submission.join(followed(using))
    assert submission.row
    return submission.row.id


async def join_transaction(io: Io, batch: Batch, key: str | None) -> list[Any] | None:
    """Returns the handles, or None outside a transaction."""
    return await where_open(io, lambda: submit(batch, open_connections(), key))

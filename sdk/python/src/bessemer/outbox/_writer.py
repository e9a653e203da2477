"""Builds the rows of a transaction, and sends them when that has ended."""

from __future__ import annotations

import time
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from typing import Any

from .._client import LOG, Client
from .._context import current, default_client
from .._io import BLOCKING, Io, run
from .._request import Request
from ._format import Row, new_row, stored_requests
from ._sending import Deadline, Outcome, release, send_row, settle
from ._table import BATCH_ROWS_MAX, Table

Operation = Callable[[Io], Coroutine[Any, Any, Any]]
Wait = Callable[[Operation], Any]
"""Runs an operation to its end, with the kind of I/O that suits the caller."""

SEND_SECONDS_MAX, PAUSE_SECONDS = 1, 5
RELEASE_KEYS_MIN, RELEASE_SECONDS_MAX = 200, 60


def wait_blocking(operation: Operation) -> Any:
    return run(operation(BLOCKING))


def row_of(requests: Sequence[Request[Any]], caller_key: str | None) -> Row:
    """A sweeper has another client, token and imports, so the row has what they decide."""
    client, finished = default_client(), []
    for request in requests:
        if not Client._substitute:
            *_, request = request, *request.waiting_forms(client._waits_for)
        if client._traceparent and not request.trace:
            request = replace(request, trace={"traceparent": client._traceparent})
        finished.append(request)
    return new_row(client._project, finished, current(), caller_key)


def run_eagerly(table: Table, row: Row, wait: Wait) -> None:
    """The calls keep their delays, and a task's exception may reach the test."""
    requests = stored_requests(row)
    table.delete([row.id])

    async def send(io: Io) -> None:
        for request in requests:
            await default_client()._call(io, request)

    wait(send)


class Writer:
    """Threads share it without a lock, which a forked child could inherit locked.

    A race can only lose a key to release, or repeat it.
    """

    def __init__(self) -> None:
        self.paused_until = 0.0
        self.keys: list[str] = []
        self.released_at = time.monotonic()

    def send(self, table: Table, ids: Sequence[str], wait: Wait = wait_blocking) -> list[str]:
        """Sends those rows that were committed, and returns the ids of those that are now sent.

        It raises only in a test without a cluster.
        """
        if Client._substitute:
            for id in ids:
                for row in table.read([id]):
                    run_eagerly(table, row, wait)
            return list(ids)
        outcomes: list[Outcome] = []
        if time.monotonic() >= self.paused_until:
            try:
                error = self.try_to_send(table, ids[:BATCH_ROWS_MAX], wait, outcomes)
            except Exception as failure:
                error = str(failure)
            if error:
                self.paused_until = time.monotonic() + PAUSE_SECONDS
                LOG.warning("Committed jobs wait in the outbox for a sweeper. %s", error)
        return [one.row.id for one in outcomes if not one.error]

    def try_to_send(
        self, table: Table, ids: Sequence[str], wait: Wait, outcomes: list[Outcome]
    ) -> str:
        """Fills `outcomes`. Returns the error of an outage, or an empty string."""
        client, deadline = default_client(), Deadline(SEND_SECONDS_MAX)
        rows = [row for row in table.read(ids) if row.project == client._project]

        async def send(io: Io) -> str:
            for row in rows:
                outcome = await send_row(io, client, row, deadline, SEND_SECONDS_MAX)
                if outcome.is_outage:
                    # The time may have gone into the transaction's earlier rows.
                    return "" if outcomes else outcome.error
                outcomes.append(outcome)
            return ""

        error: str = wait(send)
        self.keys += settle(table, outcomes)
        is_due = time.monotonic() > self.released_at + RELEASE_SECONDS_MAX
        if outcomes and (len(self.keys) >= RELEASE_KEYS_MIN or is_due):
            keys, self.keys, self.released_at = self.keys, [], time.monotonic()
            wait(lambda io: release(io, client, keys, SEND_SECONDS_MAX))
        return error

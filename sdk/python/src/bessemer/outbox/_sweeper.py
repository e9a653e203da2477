"""Sends the rows that their writers left behind, and reports the table's status."""

from __future__ import annotations

import collections
import contextlib
import logging
import math
import sys
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, NoReturn

from .._client import LOG, RANDOM, Client
from .._errors import Error, Rejected, Unavailable
from .._io import BLOCKING, run
from ._format import Row, now_ms
from ._sending import RETRY_MS, Deadline, Outcome, release, report, send_batched, send_row, settle
from ._table import Table

# Threads instead of an event loop, which under gevent would be that of the tasks too.
THREADS_MAX = 16
REQUEST_SECONDS_MAX = 5
PERIOD_SECONDS, STATUS_SECONDS = 1, 30
NAME_BYTES_MAX = 128


def send_rows(client: Client, rows: Sequence[Row], deadline: Deadline) -> list[Outcome]:
    """After an outage it starts no further row, and those have no outcome."""
    outcomes = run(send_batched(BLOCKING, client, rows, deadline, REQUEST_SECONDS_MAX))
    sent = {outcome.row.id for outcome in outcomes}
    pending = collections.deque(row for row in rows if row.id not in sent)

    def work() -> None:
        with contextlib.suppress(IndexError):
            while True:
                row = pending.popleft()
                outcome = run(send_row(BLOCKING, client, row, deadline, REQUEST_SECONDS_MAX))
                outcomes.append(outcome)
                if outcome.is_outage:
                    pending.clear()

    count = min(THREADS_MAX, len(pending)) - 1
    threads = [threading.Thread(target=work, daemon=True) for _ in range(count)]
    for thread in threads:
        thread.start()
    work()
    for thread in threads:
        thread.join()
    return outcomes


def read_rows(table: Table, ids: Sequence[str]) -> list[Row]:
    """Refuses a row that the driver cannot decode, which would otherwise block its whole batch."""
    try:
        return table.read(ids)
    except Exception as error:
        if len(ids) > 1:
            return [row for id in ids for row in read_rows(table, [id])]
        if not table.is_undecodable(ids[0], error):
            raise
        LOG.error("Outbox row %s is damaged, and can only be discarded.", ids[0])
        table.record_failure(ids[0], f"The row is damaged: {error}", True, now_ms() + RETRY_MS)
        return []


class Sweeper:
    def __init__(self, name: str, client: Client, *, is_continuous: bool = False) -> None:
        printable = "".join(filter(str.isprintable, name))
        self.name = printable.encode()[:NAME_BYTES_MAX].decode(errors="ignore")
        self.client, self.is_continuous = client, is_continuous
        self.reported_at = -math.inf
        self.warned: dict[tuple[str, type], float] = {}

    def sweep(self, table: Table) -> int:
        """Returns the number of rows sent. Raises Unavailable at the first outage."""
        until_ms, sent, has_changed = now_ms(), 0, False
        while ids := table.due(self.client._project, until_ms):
            table.set_due(ids, max(until_ms, now_ms()) + RETRY_MS)
            deadline = Deadline()
            outcomes = send_rows(self.client, read_rows(table, ids), deadline)
            run(release(BLOCKING, self.client, settle(table, outcomes), REQUEST_SECONDS_MAX))
            sent, has_changed = sent + sum(not one.error for one in outcomes), True
            self.report_status(table, is_forced=False)
            if outage := next((one for one in outcomes if one.is_outage), None):
                raise Unavailable(outage.error)
        self.report_status(table, is_forced=has_changed)
        return sent

    def report_status(self, table: Table, *, is_forced: bool) -> None:
        if not is_forced and time.monotonic() < self.reported_at + STATUS_SECONDS:
            return
        self.reported_at = time.monotonic()
        status = table.status(self.client._project)
        body: Any = {"status": {"name": self.name, **status._asdict()}}
        if self.is_continuous:
            body["status"]["continuous"] = True
        try:
            run(report(BLOCKING, self.client, body, REQUEST_SECONDS_MAX))
        except Error as error:
            if status.refused and isinstance(error, Rejected):
                self.warn(f"has {status.refused} refused rows, and cannot report that", error)

    def warn(self, problem: str, error: Exception) -> None:
        kind = problem, type(error)
        if time.monotonic() >= self.warned.get(kind, -math.inf) + STATUS_SECONDS:
            self.warned[kind] = time.monotonic()
            text = f"The outbox {self.name} {problem}. {error}"
            if LOG.isEnabledFor(logging.WARNING):
                LOG.warning("%s", text)
            else:  # By default, `logging.config` disables the loggers that exist.
                print(text, file=sys.stderr, flush=True)

    def run(
        self,
        open_table: Callable[[], contextlib.AbstractContextManager[Table]],
        is_used: Callable[[], bool],
    ) -> NoReturn:
        """Outlasts outages of the cluster, and opens the table again after a database error."""
        while True:
            try:
                if not is_used():
                    time.sleep(STATUS_SECONDS)
                    continue
                with open_table() as table:
                    while True:
                        try:
                            self.sweep(table)
                        except Unavailable as error:
                            self.warn("cannot send its rows", error)
                        # Sweepers that started together should not select the same rows.
                        time.sleep(PERIOD_SECONDS * RANDOM.uniform(0.5, 1.5))
            except Exception as error:
                self.warn("cannot be swept", error)
                time.sleep(PERIOD_SECONDS)

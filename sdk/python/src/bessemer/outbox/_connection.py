"""A sender's own database connection, on which every statement has a deadline.

Few drivers can bound a statement whose server has gone silent, so a thread owns the connection,
and the caller waits for that thread. The thread's context is empty, so listeners that select a
tenant by a context variable treat it as they treat a sweeper.
"""

from __future__ import annotations

import contextlib
import contextvars
import os
import queue
import socket
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from typing import Any, NamedTuple, Optional

from .._errors import Error
from ._table import Execute

STATEMENT_SECONDS_MAX = 15
# A thread stays behind if its socket is unknown, as it is while the driver connects.
ABANDONED_THREADS_MAX = 32
ABANDONED: list[threading.Thread] = []


class DatabaseSilent(Error):
    """A statement has reached its deadline."""


class Driver(NamedTuple):
    """A connection of a framework, which is opened by its first statement."""

    execute: Execute
    raw: Callable[[], object]
    """The driver's own connection object, or None."""


Connect = Callable[[], contextlib.AbstractContextManager[Driver]]
Statement = Optional[tuple[str, Sequence[Any], "Future[Any]"]]


def descriptor(raw: Any) -> int:
    """The socket of psycopg and mysqlclient, of PyMySQL, and of asyncpg and aiomysql."""
    if transport := getattr(raw, "_transport", None) or getattr(raw, "_writer", None):
        raw = transport.get_extra_info("socket")
    return int(getattr(raw, "_sock", raw).fileno())


class OwnConnection:
    def __init__(self, connect: Connect) -> None:
        ABANDONED[:] = [thread for thread in ABANDONED if thread.is_alive()]
        if len(ABANDONED) >= ABANDONED_THREADS_MAX:
            raise DatabaseSilent(f"{len(ABANDONED)} connections still wait for the database.")
        self.driver: Driver | None = None
        self.is_abandoned = False
        self.statements: queue.Queue[Statement] = queue.Queue()
        self.thread = threading.Thread(
            target=self.serve, args=[connect], name="bessemer-outbox-database", daemon=True
        )
        contextvars.Context().run(self.thread.start)

    def serve(self, connect: Connect) -> None:
        # Closing a broken connection may fail too.
        with contextlib.suppress(Exception), contextlib.ExitStack() as stack:
            while statement := self.statements.get():
                sql, parameters, outcome = statement
                try:
                    self.driver = self.driver or stack.enter_context(connect())
                    outcome.set_result(self.driver.execute(sql, parameters))
                except Exception as error:
                    outcome.set_exception(error)

    def execute(self, sql: str, parameters: Sequence[Any]) -> Any:
        """Raises DatabaseSilent at the deadline, and for every later statement."""
        outcome: Future[Any] = Future()
        if not self.is_abandoned:
            self.statements.put((sql, parameters, outcome))
            if wait([outcome], STATEMENT_SECONDS_MAX).done:
                return outcome.result()
            self.abandon()
        raise DatabaseSilent(f"The database did not respond in {STATEMENT_SECONDS_MAX} seconds.")

    def abandon(self) -> None:
        """Shutting the socket down makes the driver return."""
        self.is_abandoned = True
        ABANDONED.append(self.thread)
        with contextlib.suppress(Exception):
            raw = self.driver and self.driver.raw()
            with socket.socket(fileno=os.dup(descriptor(raw))) as duplicate:
                duplicate.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.statements.put(None)
        if not self.is_abandoned:
            self.thread.join(STATEMENT_SECONDS_MAX)

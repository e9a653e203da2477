"""The outbox of one database. A subclass connects it to a framework."""

from __future__ import annotations

import contextlib
import contextvars
import threading
from collections.abc import Callable, Iterator, Sequence

from .. import hooks
from .._client import Client
from .._config import setting
from .._context import default_client
from .._errors import ConfigurationError
from ._connection import Driver, OwnConnection
from ._format import Row
from ._sweeper import Sweeper
from ._table import BATCH_ROWS_MAX, NAME, Execute, Location, Status, Table, TableMissing
from ._writer import Writer, run_eagerly, wait_blocking

# Sweepers leave a row to its writer for this long.
HEAD_START_MS = 2000
# The outboxes that this program's workers or deployed functions sweep.
SWEPT: list[Outbox] = []


class Outbox:
    """Inspects and sends the rows of one table. Its methods block, and use their own connection."""

    _vendor = ""
    _remedy = ""
    """Says how to create the table."""
    _schema_remedy = "Create the table in a schema that every new connection searches."

    def __init__(self, name: str) -> None:
        self.name = name
        """Identifies the table in `bessemer attention`."""
        self._writer = Writer()
        # Where the sweeper's table is, once a writer has found it.
        self._schema: str | None = None

    def __repr__(self) -> str:
        return f"<Outbox {self.name}>"

    def _connect(self) -> contextlib.AbstractContextManager[Driver]:
        """A connection outside the application's pool, whose statements commit one by one."""
        raise NotImplementedError

    def _is_used(self) -> bool:
        """False for a database that need not have an outbox, and has none."""
        return True

    def _table(self, execute: Execute, schema: str | None = None) -> Table:
        return Table(execute, self._vendor, self._remedy, schema or "")

    def _open(self) -> contextlib.AbstractContextManager[Table]:
        """The table as a sweeper sees it, with only committed rows."""
        return self._open_own()

    @contextlib.contextmanager
    def _open_own(self) -> Iterator[Table]:
        with contextlib.closing(OwnConnection(self._connect)) as connection:
            yield self._table(connection.execute)

    def _locate(self) -> Location:
        with self._open_own() as table:
            return table.locate()

    def _swept_table(self, execute: Execute, locate: Callable[[], Location] | None = None) -> Table:
        """The sweeper's table on a writer's connection, which may have another search path.

        Raises TableMissing, or ConfigurationError if only the writer finds a table. `locate`
        replaces `_locate` for a caller that must not block.
        """
        if (schema := self._schema) is None:
            found = own = self._table(execute).locate()
            if own.is_read_only:
                raise TableMissing("The database or the transaction is read-only.")
            # A test's table may exist only in its transaction.
            if not (own.is_universal or (Client._substitute and own.schema is not None)):
                found = (locate or self._locate)()
            if own.schema is None and found.schema is None:
                raise TableMissing(self._remedy)
            if (schema := found.schema) is None:
                raise ConfigurationError(
                    f"No sweeper would send this job, because the table {NAME} is in the schema "
                    f"{own.schema}, which a new connection does not search. {self._schema_remedy}"
                )
            self._schema = None if Client._substitute else schema
        return self._table(execute, schema)

    def _insert(self, table: Table, row: Row, *, will_send: bool) -> None:
        try:
            table.insert(row._replace(due_ms=row.due_ms + HEAD_START_MS) if will_send else row)
        except TableMissing:
            self._schema = None
            raise

    def sweep(self) -> int:
        """Sends the rows that are due, and returns their number. Raises Unavailable in an outage.

        Under `testing.eager` or `testing.record`, every row is due.
        """
        with self._open() as table:
            if not Client._substitute:
                return Sweeper(self.name, default_client()).sweep(table)
            rows = sorted(table.rows(False), key=lambda row: row.created_ms)
            for row in rows:
                run_eagerly(table, row, wait_blocking)
            return len(rows)

    def status(self) -> Status:
        """Counts the rows that are not sent yet."""
        with self._open() as table:
            return table.status(default_client()._project)

    def rows(self, *, refused: bool = False) -> Iterator[Row]:
        """The rows that are not sent yet, or only the refused ones, in the order of their ids."""
        with self._open() as table:
            yield from table.rows(refused)

    def retry(self, *ids: str) -> list[str]:
        """Makes rows due now. Returns the ids of those that exist."""
        return self._change(ids, lambda table, found: table.set_due(found, 0))

    def discard(self, *ids: str) -> list[str]:
        """Deletes rows, which a sender may already have read. Returns the ids that existed."""
        return self._change(ids, Table.delete)

    def _change(self, ids: Sequence[str], change: Callable[[Table, list[str]], None]) -> list[str]:
        changed = []
        with self._open() as table:
            for start in range(0, len(ids), BATCH_ROWS_MAX):
                if found := table.existing(ids[start : start + BATCH_ROWS_MAX]):
                    change(table, found)
                    changed += found
        return changed

    def _start_sweeper(self) -> threading.Thread:
        """The thread runs until the process exits, and has the process's token, not a task's."""
        context = contextvars.Context()
        sweeper = Sweeper(self.name, context.run(default_client), is_continuous=True)
        args = self._open, self._is_used
        thread = threading.Thread(None, sweeper.run, "bessemer-outbox", args, daemon=True)
        context.run(thread.start)
        return thread

    def _enable_sweeper(self) -> None:
        if self not in SWEPT:
            SWEPT.append(self)
            hooks.on_start(self._sweep_in_worker)

    def _sweep_in_worker(self) -> None:
        """Deployed code has no token between its tasks, so `_deployed` sweeps for it."""
        if (setting("WORKER") == "1" or setting("ATTACH")) and not Client._substitute:
            self._start_sweeper()

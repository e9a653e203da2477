"""Submits jobs inside a transaction of SQLAlchemy 2, with a synchronous or an asyncio engine."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy import orm, util
from sqlalchemy.dialects.mysql import LONGTEXT

from . import outbox
from ._client import Client
from ._context import current, default_client
from ._io import ASYNCIO
from .outbox._connection import Driver
from .outbox._table import MYSQL, NAME, Execute, Location, Table
from .outbox._work import Work, batch_of, prepare
from .outbox._writer import Operation, wait_blocking

__all__ = ["Outbox", "outbox_table"]

# The key of a session's `Pending` in its `info`.
PENDING = "bessemer.outbox"


def outbox_table(metadata: sa.MetaData) -> sa.Table:
    """Adds the outbox's table, so that Alembic's autogenerate and `create_all` create it."""
    return sa.Table(
        NAME,
        metadata,
        sa.Column("id", sa.CHAR(32), primary_key=True),
        sa.Column("version", sa.SmallInteger, nullable=False),
        sa.Column("project", sa.String(128), nullable=False),
        sa.Column("reference", sa.String(255)),
        sa.Column("created_ms", sa.BigInteger, nullable=False),
        sa.Column("due_ms", sa.BigInteger, nullable=False),
        sa.Column("tries", sa.Integer, nullable=False),
        sa.Column("refused", sa.Boolean, nullable=False),
        sa.Column("error", sa.Text, nullable=False, default=""),
        sa.Column("body", sa.Text().with_variant(LONGTEXT, *MYSQL), nullable=False),
        sa.Index(f"{NAME}_due", "due_ms"),
        sa.Index(f"{NAME}_reference", "reference"),
        schema=sa.BLANK_SCHEMA,
    )


# Makes a session that routes its statements choose the database for writes.
INSERT = outbox_table(sa.MetaData()).insert()


def execute(bind: Any, sql: str, parameters: Sequence[Any]) -> Any:
    """On an engine the statement commits, and on a connection it joins the transaction."""
    values = {f"p{index}": value for index, value in enumerate(parameters)}
    names = iter(values)
    text = re.sub("%[s%]", lambda found: "%" if found[0] == "%%" else f":{next(names)}", sql)
    with (
        bind.begin() if isinstance(bind, sa.Engine) else contextlib.nullcontext(bind) as connection
    ):
        result = connection.execute(sa.text(text), values)
        return result.all() if result.returns_rows else ()


def execute_on(bind: Any) -> Execute:
    return lambda sql, parameters: execute(bind, sql, parameters)


def wait_async(operation: Operation) -> Any:
    """SQLAlchemy runs the synchronous part of an asyncio session in a greenlet."""
    return (getattr(util, "await_", None) or util.await_only)(operation(ASYNCIO))


def watch_rollback(connection: sa.Connection) -> Callable[[], bool]:
    """Returns a function that tells whether the statements so far have been rolled back."""
    # SQLAlchemy reports the end of a savepoint while that is still the innermost one.
    savepoint, is_open, is_rolled_back = connection.get_nested_transaction(), True, False

    def end(is_rollback: bool, is_savepoint: bool, *_: object) -> None:
        nonlocal savepoint, is_open, is_rolled_back
        if not is_open or (is_savepoint and connection.get_nested_transaction() is not savepoint):
            return
        is_rolled_back, is_open = is_rollback, is_savepoint and not is_rollback
        savepoint = savepoint and savepoint._previous_nested

    for event in "commit", "rollback", "release_savepoint", "rollback_savepoint":
        listener = functools.partial(end, "rollback" in event, "savepoint" in event)
        sa.event.listen(connection, event, listener)
    return lambda: is_rolled_back


class Pending:
    """Follows a session, and sends the rows of each transaction when that has ended."""

    def __init__(self, session: orm.Session) -> None:
        self.ids: dict[tuple[Outbox, Any], list[str]] = {}
        self.has_committed = False
        sa.event.listen(session, "after_commit", self.after_commit)
        sa.event.listen(session, "after_transaction_end", self.after_end)

    def after_commit(self, session: orm.Session) -> None:
        """It is too early to send, because the session still holds its connection."""
        self.has_committed |= not session.in_nested_transaction()

    def after_end(self, session: orm.Session, transaction: orm.SessionTransaction) -> None:
        if transaction.parent is not None:
            return
        written, has_committed = self.ids, self.has_committed
        self.ids, self.has_committed = {}, False
        for (box, bind), ids in written.items() if has_committed else ():
            wait = wait_async if bind.dialect.is_async else wait_blocking
            box._writer.send(box._table(execute_on(bind), box._schema), ids, wait)


class Outbox(outbox.Outbox):
    """The outbox in the database of an `Engine` or an `AsyncEngine`. Create one, at import.

    `name` identifies it in `bessemer attention`, and defaults to the database's name. With `sweep`,
    each process of a worker that imports it sends the rows that were left behind.
    """

    _remedy = "Add bessemer.sqlalchemy.outbox_table(metadata) to your models, and migrate."

    def __init__(self, engine: Any, *, name: str | None = None, sweep: bool = True) -> None:
        self._engine = getattr(engine, "sync_engine", engine)
        if not isinstance(self._engine, sa.Engine):
            raise TypeError(f"Expected an Engine or an AsyncEngine, not {type(engine).__name__}.")
        super().__init__(name or (self._engine.url.database or "").rpartition("/")[2] or "default")
        self._vendor = self._engine.dialect.name
        if sweep:
            self._enable_sweeper()

    def submit(self, session: Any, work: Work, *, model: type | None = None) -> str:
        """Writes a call, a list of calls or a group in the transaction of a Session or Connection.

        The tasks are created once if it commits, and not at all otherwise. In a session with
        several databases, `model` is a mapped class that selects this one. Returns the row's id,
        which is empty for an empty list. Raises ValueError for an option that an outbox or the
        cluster cannot take, and ConfigurationError if a sweeper would find no table.
        """
        session = session() if isinstance(session, orm.scoped_session) else session
        if not isinstance(session, (orm.Session, sa.Connection)):
            raise TypeError(
                f"Expected a Session or a Connection, not {type(session).__name__}. "
                "Under asyncio, use `await outbox.asubmit(...)`."
            )
        if not (batch := batch_of(work)):
            return ""
        bind = connection = session
        if isinstance(session, orm.Session):
            bind = session.get_bind(mapper=model and sa.inspect(model), clause=INSERT)
            connection = session.connection(bind_arguments={"bind": bind})
        if connection.engine.url != self._engine.url:
            raise ValueError(
                f"The transaction is not in the database of the outbox {self.name}. Use that "
                "database's Outbox, or select a database of the session with model=."
            )
        # Only a session that owns its connection sees the commit. In a test, any session's counts.
        will_send = bind is not connection or (session is not bind and bool(Client._substitute))
        with prepare(batch, default_client()) as prepared:
            row = prepared.row()
            locate = self._locate_async if connection.dialect.is_async else None
            table = self._swept_table(execute_on(connection), locate)
            self._insert(table, row, will_send=will_send)
            if prepared.group and current().task_id:
                prepared.follow(watch_rollback(connection))
        if will_send:
            if PENDING not in session.info:
                session.info[PENDING] = Pending(session)
            session.info[PENDING].ids.setdefault((self, bind), []).append(row.id)
        return row.id

    async def asubmit(self, session: Any, work: Work, *, model: type | None = None) -> str:
        """As `submit`, for an AsyncSession or an AsyncConnection."""
        session = session() if hasattr(session, "session_factory") else session
        if not hasattr(session, "run_sync"):
            kind = type(session).__name__
            raise TypeError(f"Expected an AsyncSession or an AsyncConnection, not {kind}.")
        return str(await session.run_sync(self.submit, work, model=model))

    def _locate_async(self) -> Location:
        found: Location = wait_async(lambda _: asyncio.to_thread(self._locate))
        return found

    def _open(self) -> contextlib.AbstractContextManager[Table]:
        if not self._engine.dialect.is_async:
            if Client._substitute:  # A test's database may be in memory.
                return contextlib.nullcontext(self._table(execute_on(self._engine)))
        elif asyncio._get_running_loop():
            raise RuntimeError("This method blocks. Call it with asyncio.to_thread.")
        return super()._open()

    @contextlib.contextmanager
    def _connect(self) -> Iterator[Driver]:
        """The application's pool may belong to another event loop, or to a parent process."""
        shared = self._engine
        options = dict(shared.get_execution_options())
        if shared.dialect.name in MYSQL:
            options["isolation_level"] = "READ COMMITTED"
        pool = shared.pool.recreate()
        engine = sa.Engine(
            pool, shared.dialect, shared.url, execution_options=options, hide_parameters=True
        )
        # As in `Engine.execution_options`, it gets the application's listeners, also later ones.
        vars(engine).update(dispatch=shared.dispatch, _has_events=True)
        latest: list[object] = [None]

        def remember(_connection: object, record: Any, _proxy: object) -> None:
            latest[0] = record.driver_connection

        sa.event.listen(pool, "checkout", remember)
        with contextlib.ExitStack() as stack:
            if not shared.dialect.is_async:
                stack.callback(pool.dispose)
                yield Driver(execute_on(engine), lambda: latest[0])
                return
            loop = stack.enter_context(contextlib.closing(asyncio.new_event_loop()))

            def call(function: Callable[..., Any], *args: object) -> Any:
                return loop.run_until_complete(util.greenlet_spawn(function, *args))

            stack.callback(call, pool.dispose)
            yield Driver(functools.partial(call, execute, engine), lambda: latest[0])

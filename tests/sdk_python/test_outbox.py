"""The outbox through SQLAlchemy on each database. test_both_outboxes.py has the common rules."""

import asyncio
import contextlib
import json
import sys
from unittest import mock

import pytest
import sqlalchemy as sa
from sqlalchemy import orm
from sqlalchemy.ext import asyncio as sa_asyncio

import bessemer
import bessemer.testing
from alembic.autogenerate import compare_metadata, produce_migrations, render_python_code
from alembic.migration import MigrationContext
from bessemer import hooks
from bessemer._functions import DEFINED, IMPORTED
from bessemer.outbox import _sending, _sweeper, _writer
from bessemer.outbox._table import Table
from bessemer.sqlalchemy import Outbox, outbox_table
from outbox_cases import OutboxTest
from outbox_support import offline, submitted
from testkit.databases import MariaDb, PgBouncer, Postgres

job = bessemer.function("job")
TABLE = outbox_table(sa.MetaData())


class WithTable(OutboxTest):
    engine_options = {}

    def url(self, is_async=False):
        return f"sqlite{'+aiosqlite' * is_async}:///{self.work}/shop"

    def setUp(self):
        super().setUp()
        self.engine = sa.create_engine(self.url(), **self.engine_options)
        self.addCleanup(self.engine.dispose)
        TABLE.create(self.engine)
        self.addCleanup(TABLE.drop, self.engine, checkfirst=True)
        self.outbox = Outbox(self.engine, name="shop", sweep=False)

    def session(self):
        return orm.sessionmaker(self.engine).begin()

    def leave(self, work, **changes):
        """Commits a row that its writer does not send, and returns its id."""
        with self.engine.begin() as connection:
            id = self.outbox.submit(connection, work)
            if changes:
                connection.execute(TABLE.update().where(TABLE.c.id == id).values(changes))
        return id

    def rows(self):
        return {row.id: row for row in self.outbox.rows()}

    def attention(self):
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return {one["kind"]: one["count"] for one in items if one["subject"] == "shop"}


class OnEachDatabase:
    def test_only_committed_rows_become_tasks(self):
        with orm.Session(self.engine) as session:
            self.outbox.submit(session, job.call(1))
            session.rollback()
            self.outbox.submit(session, job.call(2))
            with session.begin_nested():
                self.outbox.submit(session, job.call(3))
            with session.begin_nested() as savepoint:
                self.outbox.submit(session, job.call(4))
                savepoint.rollback()
            self.assertEqual((self.outbox.sweep(), self.arguments()), (0, []))
            session.commit()
            self.outbox.submit(session, job.call(5))
        self.assertEqual((self.arguments(), self.rows()), ([2, 3], {}))

    def test_asyncio(self):
        async def main():
            engine = sa_asyncio.create_async_engine(self.url(True), **self.engine_options)
            outbox = Outbox(engine, sweep=False)
            async with sa_asyncio.AsyncSession(engine) as session:
                with self.assertRaisesRegex(TypeError, "asubmit"):
                    outbox.submit(session, job.call(0))
                await outbox.asubmit(session, job.call(1))
                await session.rollback()
                await outbox.asubmit(session, job.call(2))
                await session.commit()
            self.assertEqual(self.arguments(), [2])
            async with engine.begin() as connection:
                await outbox.asubmit(connection, job.call(3))
                await outbox.asubmit(connection, bessemer.function("unknown").call())
            self.assertEqual(await asyncio.to_thread(outbox.sweep), 1)
            self.assertEqual((await asyncio.to_thread(outbox.status)).refused, 1)
            await engine.dispose()

        asyncio.run(main())
        self.assertEqual(self.arguments(), [2, 3])

    def test_an_outage_delays_the_task(self):
        text = "🔨" * 30_000
        with offline():
            with self.assertLogs("bessemer", "WARNING"), self.session() as session:
                id = self.outbox.submit(session, job.call(text))
            self.outbox.retry(id)
            self.assertRaises(bessemer.Unavailable, self.outbox.sweep)
        row = self.rows()[id]
        self.assertEqual((row.refused, row.tries, "not applied" in row.error), (False, 1, True))
        self.assertEqual((self.outbox.retry(id), self.outbox.sweep()), ([id], 1))
        self.assertEqual((self.arguments(), self.rows()), ([text], {}))

    def test_a_refused_row_is_kept_and_reported_and_blocks_no_other(self):
        late = self.leave(bessemer.function("late").call(1))
        damaged = self.leave(job.call(2), body="{")
        self.leave(job.call(3))
        with self.assertLogs("bessemer", "ERROR"):
            self.assertEqual(self.outbox.sweep(), 1)
        errors = {row.id: row.error.split(":")[0] for row in self.outbox.rows(refused=True)}
        self.assertEqual(errors, {late: "CodeMissing", damaged: "The row is damaged"})
        self.assertEqual(self.attention(), {"outbox_refused": 2})
        self.put_code("late", "true")
        self.assertEqual(self.outbox.discard(damaged, "absent"), [damaged])
        self.assertEqual((self.outbox.retry(late), self.outbox.sweep()), ([late], 1))
        self.assertEqual((self.arguments(), self.attention()), ([1, 3], {}))

    def test_rows_of_another_project_or_version_are_left_alone(self):
        self.leave(job.call(1), project="production", created_ms=0)
        self.leave(job.call(2), version=4, refused=True)
        before = self.rows()
        self.assertEqual((self.outbox.sweep(), self.arguments(), self.rows()), (0, [], before))
        self.assertEqual(self.attention(), {"outbox_waiting": 2})

    def test_a_batch_is_bounded_by_the_size_of_its_rows(self):
        for number in range(3):
            self.leave(job.call(number))
        size = len(next(self.outbox.rows()).body)
        with mock.patch("bessemer.outbox._table.BATCH_BYTES_MAX", 2 * size):
            with self.outbox._open() as table:
                self.assertEqual(len(table.due(self.project, 2**62)), 2)

    def test_a_sweep_does_little_for_each_row(self):
        for number in range(40):
            self.leave(job.call(number))
        row, calls = next(self.outbox.rows()), []
        sys.setprofile(lambda frame, event, _: calls.append(event))
        try:
            _sending.batch_item(row)
        finally:
            sys.setprofile(None)
        self.assertLessEqual(calls.count("call"), 12)
        with mock.patch.object(Table, "execute", autospec=True, side_effect=Table.execute) as sql:
            self.assertEqual(self.outbox.sweep(), 40)
        self.assertEqual(list(self.outbox.rows()), [])
        self.assertLess(sum(len(call.args[2:]) for call in sql.call_args_list), 40)

    def test_a_missing_table_is_explained(self):
        self.leave(job.call(1))
        TABLE.drop(self.engine)
        # The first submit learns it from its statement's error, and the second from the catalog.
        for action in *[lambda: self.leave(job.call(1))] * 2, self.outbox.sweep:
            self.assertRaisesRegex(bessemer.ConfigurationError, "outbox_table", action)

    def test_alembic_generates_the_table(self):
        with self.engine.connect() as connection:
            self.assertEqual(
                compare_metadata(MigrationContext.configure(connection), TABLE.metadata), []
            )
        TABLE.drop(self.engine)
        with self.engine.connect() as connection:
            script = produce_migrations(MigrationContext.configure(connection), TABLE.metadata)
        self.assertIn("LONGTEXT", render_python_code(script.upgrade_ops))


class Sqlite(OnEachDatabase, WithTable):
    def test_a_malformed_id_in_a_backlog_stays_a_parameter(self):
        for number in range(30):
            self.leave(job.call(number))
        with self.outbox._open() as table:
            last = list(table.rows(False))[-1]
            table.execute(f"UPDATE {table.name} SET id = %s WHERE id = %s", "z'", last.id)
        self.assertEqual((self.outbox.sweep(), list(self.outbox.rows())), (30, []))

    def test_options_and_hooks_reach_the_task(self):
        def hook(info):
            info.options["label"] = "hooked"
            yield

        self.addCleanup(hooks.remove, hooks.around_submit(hook))
        options = {"key": "k", "unique": "u", "reference": "r", "priority": "high", "pool": "far"}
        self.leave(job.options(**options, replace=False).call(1))
        self.leave(bessemer.function("later").options(accept_unknown=True, once="o").call(2))
        hooks.remove(hook)
        self.assertEqual((self.outbox.sweep(), self.arguments()), (2, [1, 2]))
        (task,) = (task for task in submitted() if task["code"] == "job")
        self.assertLessEqual((options | {"label": "hooked"}).items(), task.items())

    def test_a_group_of_several_requests(self):
        parent = f"00-{'1' * 32}-{'2' * 16}-01"
        self.addCleanup(bessemer.configure, None)
        bessemer.configure(bessemer.Client(traceparent=parent))
        members = [job.call(str(n) * 200_000) for n in range(2)]
        id = self.leave(bessemer.group(members, name="a/b").on_success(job))
        bessemer.configure(None)
        self.assertEqual(len(json.loads(self.rows()[id].body)["requests"]), 2)
        self.assertEqual(self.outbox.sweep(), 1)
        bessemer.GroupHandle("a/b").result(120)
        self.assertEqual([task["traceparent"][:35] for task in submitted()], [parent[:35]] * 3)

    def test_unsafe_options_are_refused_by_name(self):
        for name, work in {
            "immediate": job.options(immediate=True).call(),
            "idempotency_key": [job.options(idempotency_key="k").call(), job.call()],
            "client": bessemer.group([]).then(job.options(client=bessemer.Client())),
        }.items():
            self.assertRaisesRegex(ValueError, f"'{name}'", self.leave, work)
        self.assertRaisesRegex(TypeError, "function.call", self.leave, job)
        self.assertEqual(self.leave([]), "")
        self.assertEqual(self.rows(), {})

    def test_a_row_that_is_not_text_blocks_no_other(self):
        id = self.leave(job.call(1), body=sa.text("CAST(x'ff' AS TEXT)"))
        self.leave(job.call(2))
        self.assertEqual((self.outbox.sweep(), self.outbox.status().refused), (1, 1))
        self.assertEqual(self.outbox.discard(id), [id])

    def test_a_row_that_was_read_long_ago_is_not_sent(self):
        self.leave(job.call(1))
        with mock.patch("bessemer.outbox._sweeper.Deadline", lambda: _sending.Deadline(0)):
            self.assertRaises(bessemer.Unavailable, self.outbox.sweep)
        self.assertEqual(self.arguments(), [])

    def test_a_writer_pauses_after_an_outage(self):
        with offline(), mock.patch.object(_writer, "PAUSE_SECONDS", 3600):
            with self.assertLogs("bessemer", "WARNING"), self.session() as session:
                self.outbox.submit(session, job.call(1))
        with self.session() as session:
            self.outbox.submit(session, job.call(2))
        self.assertEqual((self.arguments(), len(self.rows())), ([], 2))

    def test_keys_are_released_after_their_rows_are_deleted(self):
        released, report = [], _sending.report

        async def spy(io, client, body, seconds):
            await report(io, client, body, seconds)
            released.append((sorted(body["deleted_keys"]), self.rows()))

        self.enterContext(mock.patch.object(_sending, "report", spy))
        self.enterContext(mock.patch.object(_writer, "RELEASE_KEYS_MIN", 2))
        self.enterContext(mock.patch.object(_writer, "RELEASE_SECONDS_MAX", 3600))
        keys = []
        for number in range(2):
            with self.session() as session:
                keys.append(f"bessemer-outbox:{self.outbox.submit(session, job.call(number))}")
        swept = f"bessemer-outbox:{self.leave([job.call('x' * 200_000)] * 2)}"
        self.outbox.sweep()
        self.assertEqual(released, [(sorted(keys), {}), ([f"{swept}:0", f"{swept}:1"], {})])
        self.assertEqual(self.ok(self.call("GET", self.v1))["usage"]["outbox_keys"], 4)

    def test_only_a_lasting_sweeper_reports_that_it_is_continuous(self):
        accepted = []

        async def spy(io, client, body, seconds):
            await _sending.report(io, client, body, seconds)
            accepted.append(body["status"].get("continuous"))

        with mock.patch.object(_sweeper, "report", spy), self.outbox._open() as table:
            self.outbox.sweep()
            _sweeper.Sweeper("shop", bessemer.Client(), is_continuous=True).sweep(table)
        self.assertEqual(accepted, [None, True])

    def test_a_session_with_several_databases(self):
        class Base(orm.DeclarativeBase):
            pass

        class Order(Base):
            __tablename__ = "orders"
            id = orm.mapped_column(sa.Integer, primary_key=True)

        other = sa.create_engine("sqlite://")
        self.addCleanup(other.dispose)
        with orm.Session(other, binds={Order: self.engine}) as session, session.begin():
            self.assertRaisesRegex(ValueError, "model=", self.outbox.submit, session, job.call(1))
            self.outbox.submit(session, job.call(2), model=Order)
        self.assertEqual(self.arguments(), [2])

    def test_a_group_that_was_rolled_back_frees_its_name(self):
        @bessemer.task(name="outbox.parent")
        def parent():
            pair = bessemer.group([job.call(1)])
            with orm.Session(self.engine) as session:
                self.outbox.submit(session, pair)
                session.rollback()
                self.outbox.submit(session, pair)
                with session.begin_nested() as outer:
                    with session.begin_nested():
                        self.outbox.submit(session, pair)
                    outer.rollback()
                self.outbox.submit(session, pair)
                session.commit()

        bessemer.task(name="job")(lambda number: None)
        self.addCleanup(DEFINED.pop, "job")
        self.addCleanup(IMPORTED.discard, "job")
        with bessemer.testing.eager(propagate=True) as calls:
            parent.submit()
        first, second = sorted(call.group for call in calls[1:])
        self.assertEqual(second, f"{first}-2")

    def test_eager_tasks_run_at_the_commit(self):
        @bessemer.task(name="outbox.fail")
        def fail():
            raise KeyError("eager")

        with bessemer.testing.eager(propagate=True) as calls, self.engine.connect() as connection:
            # As a test suite does: the session joins a transaction that is never committed.
            connection.begin()
            session = orm.Session(connection, join_transaction_mode="create_savepoint")
            self.outbox.submit(session, fail.call())
            session.rollback()
            self.outbox.submit(session, fail.call())
            self.assertEqual(calls, [])
            with contextlib.closing(session):
                self.assertRaisesRegex(KeyError, "eager", session.commit)
        self.assertEqual((len(calls), submitted()), (1, []))


@pytest.mark.slow
class OnPostgres(OnEachDatabase, WithTable):
    drivers = "psycopg", "asyncpg"

    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(cls.create_server())
        super().setUpClass()

    @classmethod
    def create_server(cls):
        return Postgres()

    def url(self, is_async=False):
        return self.server.url(self.drivers[is_async])


@pytest.mark.nightly("long-celery")
class OnPgBouncer(OnPostgres):
    drivers = "psycopg", "psycopg_async"
    # As any application needs with a PgBouncer before 1.21.
    engine_options = {"connect_args": {"prepare_threshold": None}}

    @classmethod
    def create_server(cls):
        return PgBouncer(cls.enterClassContext(Postgres()))


class OnMariaDb(OnPostgres):
    drivers = "pymysql", "aiomysql"
    # The sweeper must not inherit it.
    engine_options = {"isolation_level": "READ UNCOMMITTED"}

    @classmethod
    def create_server(cls):
        return MariaDb()

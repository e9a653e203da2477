"""A job is the same job, however the Python SDK submits it."""

import contextlib
import datetime
import json
import os
from unittest import mock

import pytest
import sqlalchemy as sa
from sqlalchemy import orm

import bessemer
import bessemer.testing
from bessemer._functions import ALIASES, DEFINED
from bessemer._request import IMPORTED
from bessemer.outbox._work import prepare
from bessemer.sqlalchemy import Outbox, outbox_table
from frameworks_support import start
from outbox_cases import AppTest
from outbox_support import submitted
from testkit import ROOT, binary, wait_until
from ways_in_support import Matrix, Way, of_call, of_callback, reason, samples

PAST, FUTURE = (datetime.datetime(year, 1, 1, tzinfo=datetime.UTC) for year in (2021, 2099))
job = bessemer.function("job")


def invoke(call):
    with contextlib.suppress(bessemer.ResultTimeout):
        call.invoke(0)


def schedule(call, **timing):
    (created := bessemer.Schedule(os.urandom(8).hex())).set(call, **timing)
    return created


def without_delay(options, tag):
    return {name: value for name, value in options.items() if name != "delay"}


WAYS = {
    "submit_all": of_call(lambda call: bessemer.submit_all([call])),
    "invoke": of_call(invoke),
    "member": of_call(lambda call: bessemer.group([call]).submit(), "Member"),
    "callback": of_callback(bessemer.Group.submit),
    "schedule": of_call(lambda call: schedule(call, every="100h"), "Schedule"),
    "one-time schedule": of_call(lambda call: schedule(call, start_at=PAST), "OneTimeSchedule"),
    "Schedule.run": of_call(
        lambda call: schedule(call, every="1h", start_at=FUTURE).run(),
        "Schedule",
        direct=without_delay,
    ),
}


class WithOutbox(AppTest, Matrix):
    def setUp(self):
        super().setUp()
        self.put_code("job", "true", pool="nowhere")
        self.enterContext(mock.patch("bessemer._wait.GRACE_SECONDS", 60))
        self.engine = sa.create_engine(self.environment["OUTBOX_DATABASE"])
        self.addCleanup(self.engine.dispose)
        self.outbox = Outbox(self.engine, name="shop", sweep=False)

    def leave(self, work):
        """Commits a row that its writer does not send."""
        outbox_table(sa.MetaData()).create(self.engine, checkfirst=True)
        with self.engine.begin() as connection:
            return self.outbox.submit(connection, work)

    def sweep(self, work):
        self.leave(work)
        self.assertEqual(self.outbox.sweep(), 1, list(self.outbox.rows()))


@pytest.mark.slow
class EveryOption(WithOutbox):
    def test_the_sdk_and_the_outbox_of_sqlalchemy(self):
        def commit(work):
            with orm.sessionmaker(self.engine).begin() as session:
                self.outbox.submit(session, work)

        outbox_table(sa.MetaData()).create(self.engine)
        outboxes = {
            "writer": of_call(commit),
            "sweeper": of_call(self.sweep),
            "row's member": of_call(lambda call: self.sweep(bessemer.group([call])), "Member"),
            "row's callback": of_callback(commit),
        }
        self.check_ways(WAYS | outboxes)

    def test_django_and_celery(self):
        path = f"{self.environment['PYTHONPATH']}:{ROOT}/tests"
        self.python("-m", "unittest", "check_ways_in", PYTHONPATH=path)

    def test_eager_mode_records_or_refuses_the_same(self):
        for name, way in WAYS.items():
            for option, options in samples("tag").items():
                with bessemer.testing.record() as calls:
                    if why := reason(way, options):
                        with self.assertRaises(ValueError) as caught:
                            way.submit("job", options, "tag")
                        self.assertEqual(str(caught.exception), why)
                    elif name not in ("invoke", "schedule", "one-time schedule"):
                        way.submit("job", options, "tag")
                        with bessemer.testing.record() as direct:
                            job.options(**way.direct(options, "tag")).submit("tag")
                        self.assertEqual(calls[0].options, direct[0].options, (name, option))

    def test_a_cost_can_name_a_limit_that_the_decorator_lacks(self):
        priced = bessemer.task(name="ways.priced")(lambda: None).options(cost={"tokens": 5})
        self.assertEqual(priced.submit().status()["limit_costs"], {"tokens": 5})

    def test_the_children_of_a_job(self):
        def wait_for(code, options, tag):
            if why := bessemer.function("wait_for").call(code, options, tag).invoke(120):
                raise ValueError(why)

        self.python("manage.py", "migrate", "--run-syncdb")
        with open(self.work / "orders/settings.py", "a") as settings:
            settings.write("BESSEMER_OUTBOX_SWEEP = False\n")
        command = binary(), "worker", "--app=shop", "--processes=1", "parents"
        token = json.loads(self.output("token", "create", "--worker", "--json"))["token"]
        env = self.environment | {"BESSEMER_TOKEN": token}
        start(self, self.work / "log", " is ready: ", command, env, cwd=self.work)
        self.check_ways({"wait_tasks": Way(wait_for, "Member", is_local=False)})

        # A row from a job is its child, even if it is sent after the job was superseded.
        def write(number, tag, is_sent):
            parent = bessemer.function("write_child").options(unique="page", supersede=number)
            (handle := parent.submit(tag, is_sent)).result(120)
            return handle.id

        parents = {"sent": write(1, "sent", True), "late": write(2, "late", False)}
        parents["newest"] = write(3, "newest", True)
        self.outbox.retry(*(row.id for row in self.outbox.rows()))
        self.outbox.sweep()
        children = self.tasks_of(set(parents))
        self.assertEqual({tag: one.get("started_by") for tag, one in children.items()}, parents)
        listed = {task["id"] for task in bessemer.list_tasks(children=False)}
        self.assertTrue(listed.issuperset(parents.values()))
        self.assertTrue(listed.isdisjoint(one["id"] for one in children.values()))

        def states():
            return [bessemer.TaskHandle(children[tag]["id"]).status()["state"] for tag in parents]

        wait_until("cancellation", 60, lambda: states() == ["cancelled", "cancelled", "waiting"])


class Rows(WithOutbox):
    def test_a_late_row_keeps_the_newer_arguments_and_still_causes_a_run(self):
        debounced = job.options(unique="u", replace=True)
        self.leave(debounced.call("older"))
        newer = self.leave(debounced.call("newer"))
        with self.engine.begin() as connection:
            connection.exec_driver_sql(f"UPDATE bessemer_outbox SET due_ms = {2**60}")
        self.outbox.retry(newer)
        self.assertEqual(self.outbox.sweep(), 1)
        bessemer.TaskHandle(submitted()[0]["id"]).cancel()
        self.outbox.retry(*(row.id for row in self.outbox.rows()))
        self.assertEqual((self.outbox.sweep(), self.arguments()), (1, ["newer", "newer"]))
        self.assertEqual([task["state"] for task in submitted()], ["cancelled", "waiting"])

    def test_the_callers_key_matches_a_direct_submit_and_a_mismatch_is_refused(self):
        # The row of an imported function has accept_unknown, which the direct submit lacks.
        IMPORTED.add("job")
        self.addCleanup(IMPORTED.discard, "job")
        first, second = (job.options(idempotency_key=key) for key in ("naïve 1", "naïve 2"))
        first.submit(1)
        self.sweep(first.call(1))
        self.sweep(second.call(2))
        self.sweep(second.call(2))
        second.submit(2)
        id = self.leave(first.call(3))
        with self.assertLogs("bessemer", "ERROR"):
            self.assertEqual(self.outbox.sweep(), 0)
        (row,) = self.outbox.rows(refused=True)
        self.assertEqual((row.id, row.error.split(":")[0]), (id, "RetryKeyMismatch"))
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        self.assertIn("outbox_refused", [one["kind"] for one in items])
        self.assertEqual(self.arguments(), [1, 2])

    def test_the_callers_key_matches_each_request_of_a_group(self):
        members = bessemer.group([job.call(str(n) * 200_000) for n in range(2)])
        members.submit(idempotency_key="k")
        with prepare(members, bessemer.Client(), "k") as prepared:
            row = prepared.row()
        outbox_table(sa.MetaData()).create(self.engine)
        with self.outbox._open() as table:
            table.insert(row)
        self.assertEqual((self.outbox.sweep(), len(submitted())), (1, 2))

    def test_eager_mode_has_the_rules_of_late_rows(self):
        @bessemer.task(name="ways.writer")
        def writer(tag):
            self.leave(job.call(tag))

        bessemer.task(name="job")(lambda tag: None)
        self.addCleanup(DEFINED.pop, "job")
        self.addCleanup(IMPORTED.discard, "job")
        keyed, debounced = job.options(idempotency_key="k"), job.options(unique="u", replace=True)
        with bessemer.testing.eager(propagate=True) as calls:
            for work in keyed.call("keyed"), debounced.call("older"):
                self.leave(work)
            keyed.submit("keyed")
            debounced.submit("newer")
            for number in 1, 2:
                writer.options(unique="page", supersede=number).submit(f"child {number}")
            self.assertEqual(self.outbox.sweep(), 4)
            jobs = [call for call in calls if call.name == "job"]
            states = [(one.args[0], bessemer.TaskHandle(one.id).status()["state"]) for one in jobs]
        complete = [(tag, "complete") for tag in ("keyed", "newer", "newer", "child 2")]
        self.assertCountEqual(states, [*complete, ("child 1", "cancelled")])

    def test_a_row_whose_group_is_cancelled_halfway_is_done(self):
        id = self.leave(bessemer.group([job.call(str(n) * 200_000) for n in range(2)], name="g"))
        first, _ = json.loads(next(self.outbox.rows()).body)["requests"]
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        headers["Idempotency-Key"] = f"bessemer-outbox:{id}:0"
        body = json.dumps(first["body"]).encode()
        self.assertLess(self.send(f"{self.v1}/task-groups", body, headers.items())[0], 300)
        bessemer.GroupHandle("g").cancel()
        self.assertEqual((self.outbox.sweep(), len(submitted())), (1, 1))


class Customers(WithOutbox):
    """Each check runs on the cluster and in eager mode."""

    def in_both_modes(self, check):
        check()
        with bessemer.testing.record():
            check()

    def test_an_erasure_deletes_the_customers_schedules(self):
        def check():
            def set_all():
                for name, key in ("sync", "acme"), ("old", "acme"), ("other", "globex"):
                    call = job.options(key=key, label=name).call()
                    bessemer.Schedule(name).set(call, every="1h", start_at=FUTURE, runs_max=9)

            def names(**filters):
                return [one["name"] for one in bessemer.list_schedules(**filters)]

            set_all()
            bessemer.Schedule("old").delete()
            sync = bessemer.Schedule("sync").status()["id"]
            self.assertEqual((names(), names(key="acme")), (["sync", "other"], ["sync"]))
            self.assertEqual(bessemer.delete_tasks(key="acme", label="none").schedules, 0)
            done = bessemer.delete_tasks(key="acme")
            self.assertEqual((done.schedules, list(done.kept)), (1, [sync]))
            bessemer.Schedule("sync").run()
            done = bessemer.delete_tasks(key="acme", cancel=True)
            self.assertEqual((done.schedules, done.deleted, done.kept), (1, 1, {}))
            self.assertEqual(names(), ["other"])
            set_all()  # The customer returns.
            self.assertEqual(names(key="acme"), ["sync", "old"])

        self.in_both_modes(check)
        self.assertRaisesRegex(ValueError, "key", bessemer.list_schedules, key=None)

    def test_a_schedule_waits_for_an_imported_function(self):
        for name in "ways.first", "ways.second":
            call = bessemer.function(name).call()
            with self.assertRaisesRegex(bessemer.Rejected, name):
                bessemer.Schedule("daily").set(call, every="1h", start_at=FUTURE)
            IMPORTED.add(name)
            self.addCleanup(IMPORTED.discard, name)
            bessemer.Schedule("daily").set(call, every="1h", start_at=FUTURE)
            self.assertEqual(bessemer.Schedule("daily").run().status()["code"], name)

    def test_a_callback_gets_the_key_of_its_members(self):
        def check():
            members = [job.options(key="acme").call(number) for number in range(2)]
            handle = bessemer.group(members).then(job).submit()
            for task in list(bessemer.list_tasks(key="acme")):
                bessemer.TaskHandle(task["id"]).cancel()
            callback = handle.status()["callback"]["task"]
            self.assertEqual(bessemer.TaskHandle(callback).status()["key"], "acme")

        self.in_both_modes(check)

    def test_a_list_has_pages_across_aliases(self):
        renamed = bessemer.task(name="ways.renamed", aliases=["job"])(lambda number: None)
        self.addCleanup(ALIASES.pop, "job")
        self.put_code("ways.renamed", "true", pool="nowhere")

        def check():
            ids = [(job, renamed)[number % 3 > 0].submit(number).id for number in range(7)]
            pages, after = [], None
            while page := list(bessemer.list_tasks(function=renamed, limit=3, after=after)):
                pages.append([task["id"] for task in page])
                after = pages[-1][-1]
            self.assertEqual(pages, [ids[:3:-1], ids[3:0:-1], ids[:1]])

        self.in_both_modes(check)
        self.assertRaisesRegex(ValueError, "limit", bessemer.list_tasks, limit=0)

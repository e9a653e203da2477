"""Hooks, superseding, aliases, edited retries and erasure in the Python SDK on a cluster."""

from typing import Any

import pytest
import sqlalchemy as sa

import bessemer
from application_support import ApplicationTest, Shared
from bessemer.sqlalchemy import Outbox, outbox_table
from long_jobs_app import Upload, ingest
from testkit import wait_until


class LongJobTest(ApplicationTest):
    application = "long_jobs_app.py"

    def listed(self, **filters: Any) -> list[Any]:
        return list(bessemer.list_tasks(client=self.client, **filters))

    def suspended(self, handle: Any) -> Any:
        def waits() -> bool:
            return handle.status().get("wait", {}).get("name") == "approved"

        wait_until("the wait for the signal", 60, waits)
        return handle

    def hook_result(self, name: str, key: str) -> Any:
        (task,) = self.listed(function=name, key=key)
        return bessemer.TaskHandle(task["id"], client=self.client).result(self.seconds)


class Everywhere(Shared):
    def test_a_job_under_an_alias_fails_and_runs_the_hook(self) -> None:
        handle = self.function("load").options(key="failing").submit({"id": 1}, 0)
        handle.signal("approved", 4)
        failure = pytest.raises(bessemer.TaskFailed, handle.result, self.seconds).value
        expected = [1, "error", "ZeroDivisionError", False, str(failure)]
        self.assertEqual(self.hook_result("load.on_failure", "failing"), expected)
        retried = handle.retry(ingest.call(Upload(1), 2))
        self.assertEqual(retried.result(self.seconds), [0, 9999, 2])

    def test_a_newer_job_supersedes_a_suspended_one(self) -> None:
        def submit(number: int) -> Any:
            job = ingest.options(client=self.client, key="newer", unique="doc", supersede=number)
            return job.submit(Upload(number))

        old, new = self.suspended(submit(1)), submit(3)
        failure = pytest.raises(bessemer.TaskFailed, old.result, self.seconds).value
        self.assertTrue(failure.superseded)
        expected = [1, "cancelled", "", True, str(failure)]
        self.assertEqual(self.hook_result("ingest.on_cancel", "newer"), expected)
        self.assertTrue(pytest.raises(bessemer.TaskFailed, submit(2).result).value.superseded)
        self.assertEqual(submit(3).id, new.id)


class OnWorker(Everywhere, LongJobTest):
    install = "start_worker"

    def test_erasing_cancels_without_hooks(self) -> None:
        self.suspended(ingest.options(client=self.client, key="erased").submit(Upload(1)))
        self.assertEqual(len(self.listed(key="erased", state=["suspended", "complete"])), 2)
        outcome = bessemer.delete_tasks(key="erased", cancel=True, client=self.client)
        self.assertEqual((outcome.deleted, outcome.kept, self.listed(key="erased")), (2, {}, []))

    def test_checked_arguments_that_do_not_fit_wait_for_an_edit(self) -> None:
        earlier = bessemer.task(name="ingest")(lambda id: None)
        handle = earlier.options(client=self.client).submit(7)
        wait_until("the unfit task", 60, lambda: handle.status().get("unfit"))
        self.assertIn("must be Upload", handle.status()["message"])
        self.assertEqual(handle.retry(ingest.call(Upload(7))).id, handle.id)
        self.suspended(handle)
        unchecked = self.function("ingest").call(7)
        pytest.raises(bessemer.TaskFailed, unchecked.invoke, self.seconds).match("must be Upload")

    def test_the_outbox_and_a_schedule_carry_the_options(self) -> None:
        engine = sa.create_engine(f"sqlite:///{self.owner.tmp}/shop")
        self.addCleanup(engine.dispose)
        outbox_table(sa.MetaData()).create(engine)
        bessemer.configure(self.client)
        self.addCleanup(bessemer.configure, None)
        outbox, job = Outbox(engine, sweep=False), ingest.options(key="sent", cost=5)
        with engine.begin() as connection:
            outbox.submit(connection, job.options(unique="row", supersede=2**63).call(Upload(1)))
        self.assertEqual(outbox.sweep(), 1)
        (task,) = self.listed(function=ingest, key="sent")
        self.assertEqual((task["supersede"], task["cost"]), (2**63, 5))
        bessemer.Schedule("yearly").set(job.call(Upload(1)), cron="@yearly")
        self.assertEqual(bessemer.Schedule("yearly").status()["task"]["cost"], 5)


@pytest.mark.nightly("long-sdks")
class Served(Everywhere, LongJobTest):
    install = "serve"


@pytest.mark.nightly("long-sdks")
class Deployed(Everywhere, LongJobTest):
    install = "deploy"

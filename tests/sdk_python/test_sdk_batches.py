"""Functions with `batch` in the Python SDK on a cluster."""

import json
import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Any

import pytest
import sqlalchemy as sa

import bessemer
from application_support import ApplicationTest, Shared
from bessemer.sqlalchemy import Outbox, outbox_table
from testkit import wait_until

RELEASE = """import bessemer

@bessemer.task({})
def shape(argument):
    return [repr(argument)] * len(argument) if {} else repr(argument)
"""


class BatchTest(ApplicationTest):
    application = "batching_app.py"
    manifest = '[queues.texts.worker]\ncode = "consume"\n'

    def outcomes(self, texts: Iterable[str]) -> list[Any]:
        """One request creates the tasks, so all of them wait when the first is assigned."""
        group = bessemer.group(map(self.function("embed").call, texts))
        return group.submit().results(self.seconds)


class Everywhere(Shared):
    def test_only_the_failed_items_fail_or_run_again(self) -> None:
        first, flaky, bad, last = self.outcomes(["a", "flaky", "bad", "d"])
        self.assertEqual([first, flaky, last], [["a", 4, 0], ["flaky", 1, 1], ["d", 4, 0]])
        self.assertEqual(bad.error_type, "PermanentError")
        self.assertIn("It is bad.", str(bad))

    def test_a_wrong_length_fails_every_item_without_a_retry(self) -> None:
        for failure in self.outcomes(["a", "skip", "c"]):
            self.assertIn("got a list of 3 and returned a list of 2", str(failure))
            task = self.ended(failure.task_id)
            self.assertNotIn("original", task)

    def test_children_fill_a_batch_and_keep_their_types(self) -> None:
        results = self.function("parent").call().invoke(self.seconds)
        self.assertEqual(results, [repr(Decimal(n)) for n in (2, 4, 6)])

    def test_a_queue_trigger_passes_the_list_and_only_a_failed_message_returns(self) -> None:
        def calls() -> list[list[str]]:
            tasks = self.ok(self.call("GET", f"{self.v1}/tasks?code=consume"))["tasks"]
            logs = "".join(self.log_of(task["id"]) for task in reversed(tasks))
            return list(map(json.loads, re.findall("consuming (.*)", logs)))

        bessemer.Queue("texts", client=self.client).post_all(["a", "flaky", "c"])
        wait_until("the second call", 60, lambda: len(calls()) == 2)
        self.assertEqual(calls(), [["a", "flaky", "c"], ["flaky"]])


class OnWorker(Everywhere, BatchTest):
    install = "start_worker"

    def test_the_outbox_submits_single_items(self) -> None:
        engine = sa.create_engine(f"sqlite:///{self.owner.tmp}/shop")
        self.addCleanup(engine.dispose)
        outbox_table(sa.MetaData()).create(engine)
        outbox = Outbox(engine, sweep=False)
        bessemer.configure(self.client)
        self.addCleanup(bessemer.configure, None)
        double = bessemer.function("double", codec="typed")
        with engine.begin() as connection:
            for price in "123":
                outbox.submit(connection, double.options(reference=price).call(Decimal(price)))
        self.assertEqual(outbox.sweep(), 3)
        results = [bessemer.TaskHandle.find(price).result(self.seconds) for price in "123"]
        self.assertEqual(results, [Decimal(2), Decimal(4), Decimal(6)])


@pytest.mark.nightly("long-sdks")
class Deployed(Everywhere, BatchTest):
    install = "deploy"

    def test_a_crashing_item_fails_alone(self) -> None:
        first, crashed, last = self.outcomes(["a", "crash", "c"])
        self.assertEqual([first, last], [["a", 1, 0], ["c", 1, 0]])
        self.assertIsInstance(crashed, bessemer.TaskFailed)


@pytest.mark.nightly("long-sdks")
class Served(Everywhere, BatchTest):
    install = "serve"


@pytest.mark.nightly("long-sdks")
class Releases(BatchTest):
    manifest = ""

    def release(self, has_batch: bool) -> None:
        settings = "batch=2, batch_wait=0" if has_batch else ""
        (self.work / "tasks.py").write_text(RELEASE.format(settings, has_batch))
        self.deploy()

    def test_waiting_jobs_get_the_shape_of_the_release_that_runs_them(self) -> None:
        self.release(False)
        for has_batch, expected in (True, ["['a', 'b']"] * 2), (False, ["'a'", "'b'"]):
            self.bessemer("code", "pause", "shape")
            handles = bessemer.submit_all(map(self.function("shape").call, "ab"))
            self.release(has_batch)
            self.bessemer("code", "resume", "shape")
            self.assertEqual([one.result(self.seconds) for one in handles], expected)

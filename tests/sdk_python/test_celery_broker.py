"""The code around Celery's tasks: reading queues, workers and results, and starting workers."""

import base64
import json
import pathlib
import sys
from typing import Any
from unittest import mock

import pytest

import bessemer.celery
from celery import Celery, uuid
from kombu.exceptions import OperationalError
from testkit import Failed, temporary_directory, wait_until
from testkit.celery import CeleryTest

SECONDS = 120
APP = """
import os, time
from celery import Celery
import bessemer.celery

app = Celery(__name__, task_default_queue={queue!r})
bessemer.celery.install(app)

@app.task
def name():
    return __name__
"""
LIBRARY = """
@app.task(name="library.send_mail", time_limit={limit})
def send_mail(crashes=False):
    return os._exit(3) if crashes else __name__
"""
FRAMEWORK = """
import pickle, celery, bessemer.celery

earlier, own = celery.Celery(broker="redis://127.0.0.1:1"), celery.Celery()
bessemer.celery.install(own, results=False)
bessemer.celery.install_all()
bessemer.celery.install_all()

class Subclass(celery.Celery):
    pass

later = Subclass("later", broker="redis://127.0.0.1:1")
for app in earlier, later, pickle.loads(pickle.dumps(later)):
    print(app.send_task("framework.job", queue="framework").backend.as_uri())
print(own.backend.as_uri())
"""
# Flower receives events in a thread of this class, and its main thread keeps running.
FLOWER = """
import threading, celery, bessemer.celery

app = celery.Celery()
bessemer.celery.install(app)
events = type("Events", (threading.Thread,), {"__module__": "flower.events"})
thread = events(target=app.events.Receiver(app.connection()).capture)
thread.start()
thread.join()
"""
TEST_SUITE = """
from celery import Celery, chord
from celery.contrib.testing.worker import start_worker
import bessemer.celery

app = Celery(broker="memory://", backend="cache+memory://")
bessemer.celery.install(app)

@app.task
def add(a, b):
    return a + b

@app.task
def total(numbers):
    return sum(numbers)

with start_worker(app, perform_ping_check=False):
    results = add.delay(1, 2).get(100), chord([add.s(1, 2), add.s(3, 4)])(total.s()).get(100)
assert results == (3, 10), results
"""


def application(**settings: Any) -> Celery:
    app = Celery("sender", set_as_current=False, fixups=[], **settings)
    bessemer.celery.install(app)
    return app


class Reading(CeleryTest):
    def test_the_length_of_a_queue(self) -> None:
        app = application()
        ids = [app.send_task("shop.mail", (number,), queue="mail").id for number in range(3)]
        app.send_task("shop.mail", queue="mail", countdown=3600)
        channel = app.connection_for_write().default_channel
        declared = channel.queue_declare(queue="mail", durable=True, auto_delete=False)
        self.assertEqual(declared.message_count, 3)
        self.assertEqual(channel.queue_declare(queue="mail", passive=True), ("mail", 3, 0))
        client = app.broker_connection().channel().client
        self.assertEqual([client.llen(key) for key in ("mail", "mail\x06\x163", "x")], [3, 0, 0])
        messages = list(map(json.loads, client.lrange("mail", 0, -1)))
        self.assertEqual([message["headers"]["id"] for message in messages], ids[::-1])
        oldest = json.loads(client.lindex("mail", -1))
        self.assertEqual(json.loads(base64.b64decode(oldest["body"]))[0], [0])
        self.assertIsNone(client.lindex("mail", 3))
        self.assertRaisesRegex(AttributeError, "only llen", getattr, client, "flushall")

    def test_the_stored_state_under_the_key_of_a_task(self) -> None:
        app = application()
        backend, done, failed = app.backend, uuid(), uuid()
        backend.mark_as_done(done, 3)
        backend.mark_as_failure(failed, KeyError("k"))
        waiting, revoked = (app.send_task("shop.idle", queue="idle").id for _ in range(2))
        app.control.revoke(revoked)
        keys = [backend.get_key_for_task(one) for one in (done, failed, revoked, waiting)]
        *values, missing = backend.mget(keys)
        metas = list(map(backend.decode_result, values))
        self.assertEqual([meta["status"] for meta in metas], ["SUCCESS", "FAILURE", "REVOKED"])
        self.assertEqual([meta["task_id"] for meta in metas], [done, failed, revoked])
        self.assertEqual([repr(meta["result"]) for meta in metas[:2]], ["3", "KeyError('k')"])
        self.assertIsNone(missing)
        backend.delete(keys[0])
        self.assertEqual(app.AsyncResult(done).state, "PENDING")
        backend.set(keys[0], values[0])
        self.assertEqual(app.AsyncResult(done).result, 3)

    def test_a_connection_check_contacts_the_cluster_each_time(self) -> None:
        connection = application().connection().ensure_connection(max_retries=0)
        for variables in {"BESSEMER_URL": "http://127.0.0.1:1"}, {"BESSEMER_TOKEN": "wrong"}:
            with mock.patch.dict("os.environ", variables):
                self.assertRaises(OperationalError, connection.ensure_connection, max_retries=0)
        self.assertTrue(connection.ensure_connection(max_retries=0).connected)

    def test_receivers_of_events_fail_with_the_reason(self) -> None:
        app = application()
        receiver = app.events.Receiver(app.connection())
        for call in receiver.capture, app.control.enable_events:
            self.assertRaisesRegex(NotImplementedError, "no Celery events", call)

    @pytest.mark.nightly("long-celery")
    def test_flower_exits_with_the_reason(self) -> None:
        done = self.execute(sys.executable, "-Bc", FLOWER, env=self.variables, status=1)
        self.assertIn("no Celery events", done.stderr)

    @pytest.mark.nightly("long-celery")
    def test_install_all_covers_earlier_and_later_applications(self) -> None:
        done = self.execute(sys.executable, "-Bc", FRAMEWORK, env=self.variables, status=0)
        self.assertEqual(done.stdout.split(), [*["bessemer://"] * 3, "disabled://"])
        self.assertEqual(application().connection().channel().client.llen("framework"), 3)


@pytest.mark.nightly("long-celery")
class Workers(CeleryTest):
    def start(self, module: str, queue: str, *arguments: str, more: str = "") -> pathlib.Path:
        """Returns the worker's log."""
        directory = self.enterContext(temporary_directory())
        (directory / f"{module}.py").write_text(APP.format(queue=queue) + more)
        arguments = ("--app", module, "-n", f"{module}@host", *arguments)
        self.start_worker(self, directory / "log", module, *arguments)
        self.addCleanup(lambda: print((directory / "log").read_text()))
        return directory / "log"

    def test_celerys_test_worker_runs_on_the_memory_broker(self) -> None:
        unreachable = self.variables | {"BESSEMER_URL": "http://127.0.0.1:1"}
        done = self.execute(sys.executable, "-Bc", TEST_SUITE, env=unreachable)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_only_the_name_of_a_queue_selects_its_workers(self) -> None:
        log = self.start("billing", "billing", "-c1")
        self.assertNotIn("warning", log.read_text())
        european = application(task_default_queue="billing-eu").send_task("billing.name")
        result = application().send_task("billing.name", queue="billing")
        self.assertEqual(result.get(SECONDS), "billing")
        task = self.task_of(european)
        self.assertEqual((task["pool"], task["state"]), ("billing-eu", "waiting"))
        self.assertEqual(result.app.connection().channel().client.llen("billing-eu"), 1)
        backend = result.backend
        (value,) = backend.mget([backend.get_key_for_task(result.id)])
        self.assertEqual(backend.decode(value)["status"], "SUCCESS")

    def test_a_worker_serves_both_pools_while_its_queue_moves(self) -> None:
        self.start("moving", "moving", "-c1", "--pools", "default,moving")
        app = application(task_default_queue="moving")
        results = [app.send_task("moving.name", queue=queue) for queue in ("celery", None)]
        self.assertEqual([result.get(SECONDS) for result in results], ["moving"] * 2)
        self.assertEqual([self.task_of(one)["pool"] for one in results], ["default", "moving"])
        registered = app.control.inspect(["moving@host"]).registered()
        self.assertEqual(registered, {"moving@host": ["moving.name"]})

    def test_each_worker_reports_its_own_tasks_and_concurrency(self) -> None:
        self.start("shop", "celery", "-c2")
        self.start("blog", "celery", "-Pthreads", "-c5")
        inspect = application().control.inspect(["shop@host", "blog@host"])
        expected = {"shop@host": ["shop.name"], "blog@host": ["blog.name"]}
        self.assertEqual(inspect.registered(), expected)
        stats = inspect.stats()
        sizes = {node: reply["pool"]["max-concurrency"] for node, reply in stats.items()}
        self.assertEqual(sizes, {"shop@host": 2, "blog@host": 5})
        self.assertIsInstance(stats["shop@host"]["uptime"], int)

    def test_the_first_worker_may_send_tasks_while_it_imports(self) -> None:
        more = "name.apply_async(task_id='warm')\napp.send_task('another.application')"
        self.start("warming", "warming", "-c1", "-Psolo", more=more)
        self.assertEqual(application().AsyncResult("warm").get(SECONDS), "warming")

    def test_only_a_shared_task_must_have_the_same_acks_late(self) -> None:
        library = LIBRARY.format(limit=60).replace("send_mail", "send_fax")
        late = "\napp.conf.task_acks_late = True\n"
        self.start("early", "early", "-c1", more=library)
        self.start("late", "late", "-c1", more=late)
        with self.assertRaisesRegex(Failed, "library.send_fax .*early.*acks_late"):
            self.start("both", "both", "-c1", more=late + library)

    def test_two_applications_share_the_task_of_a_library(self) -> None:
        self.start("first", "first", "-c1", more=LIBRARY.format(limit=60))
        log = self.start("second", "second", "-c1", more=LIBRARY.format(limit=90))
        self.assertRegex(log.read_text(), "warning: .*library.send_mail .*first.*timeout")
        app = application()
        for queue in "first", "second":
            self.assertEqual(app.send_task("library.send_mail", queue=queue).get(SECONDS), queue)
        crashed = app.send_task("library.send_mail", (True,), queue="second")
        wait_until("the crash is reported", SECONDS, crashed.ready)
        self.assertEqual(type(crashed.result).__name__, "WorkerLostError")

"""What `install` replaces, and the tasks that messages become. Needs no cluster."""

import datetime
import json
import os
import pickle
import sys
import unittest
from unittest import mock

import celery
from bessemer.celery import _submit, install, install_all
from bessemer.celery._backend import Backend
from celery.exceptions import ImproperlyConfigured, QueueNotFound
from kombu import Exchange, Queue
from kombu.common import Broadcast
from kombu.exceptions import EncodeError, OperationalError
from testkit import temporary_directory
from testkit.receiver import Receiver, Reply

REDIS, RABBITMQ = "redis://127.0.0.1:1", "amqp://127.0.0.1:1"


def application(options=None, **settings):
    app = celery.Celery("shop", set_as_current=False, fixups=[])
    install(app, **options or {})
    assert not app.configured
    namespaced = {f"CELERY_{name.upper()}": value for name, value in settings.items()}
    app.config_from_object(namespaced, namespace="CELERY")
    return app


def sent(app, name="shop.mail", *args, **options):
    tasks = []
    with mock.patch.object(_submit, "send", lambda _app, sent: tasks.extend(sent)):
        app.send_task(name, args, **options)
    return tasks


class Install(unittest.TestCase):
    def set_variables(self, **variables):
        self.enterContext(mock.patch.dict(os.environ, variables))

    def test_it_replaces_only_the_configured_broker(self):
        self.set_variables(CELERY_BROKER_URL=REDIS)
        app = application(broker_url=RABBITMQ)
        for connect in app.connection, app.connection_for_read, app.connection_for_write:
            self.assertEqual(connect().transport.driver_type, "bessemer")
        self.assertEqual(app.connection_for_write("memory://").transport.driver_type, "memory")
        self.assertEqual(app.conf.broker_url, REDIS)
        self.assertEqual(pickle.loads(pickle.dumps(app)).main, "shop")

    def test_a_variable_turns_it_off(self):
        self.set_variables(BESSEMER_CELERY_DISABLED="1")
        app = application(broker_url=RABBITMQ)
        self.assertEqual(app.connection().transport.driver_type, "amqp")
        self.set_variables(BESSEMER_CELERY_DISABLED="maybe")
        self.assertRaisesRegex(ImproperlyConfigured, "1 or 0", application)

    def test_an_old_celery_is_refused(self):
        with mock.patch.multiple(celery, VERSION=(5, 2, 7), __version__="5.2.7"):
            self.assertRaisesRegex(ImproperlyConfigured, "5.2.7. Install celery>=", application)

    def test_a_backend_is_kept_unless_it_is_the_broker(self):
        for backend, results, is_replaced in [
            (None, None, True),
            ("rpc://", None, True),
            (f"{REDIS}/1", None, True),
            (f"{REDIS}/1", False, False),
            ("redis://127.0.0.1:2", None, False),
            ("cache+memory://", None, False),
            ("cache+memory://", True, True),
        ]:
            app = application({"results": results}, broker_url=REDIS, result_backend=backend)
            self.assertEqual(isinstance(app.backend, Backend), is_replaced, (backend, results))

    def test_eager_mode_needs_no_cluster(self):
        app = application(task_always_eager=True)

        @app.task(bind=True, shared=False, bessemer={"unique": True})
        def double(self, number):
            self.update_state(state="HALF")
            return 2 * number

        self.assertEqual(celery.group(double.s(1), double.s(2)).delay().get(), [2, 4])

    def test_the_payload_starts_with_readable_arguments(self):
        (task,) = sent(application(), "shop.mail", "é", kwargs={"to": 7}, task_id="a")
        self.assertRegex(task["payload"], r'^\{"args":\["é"\],"kwargs":\{"to":7\}')
        self.assertEqual((task["code"], task["reference"]), ("shop.mail", "a"))
        (task,) = sent(application(), serializer="pickle")
        self.assertIn("body_base64", json.loads(task["payload"]))

    def test_only_a_valid_trace_header_reaches_the_cluster(self):
        valid = f"00-{'a' * 32}-{'b' * 16}-01"
        for given, expected in (valid, valid), ("other", None):
            (task,) = sent(application(), headers={"traceparent": given})
            self.assertEqual(task.get("traceparent"), expected)

    def test_times(self):
        app = application(timezone="Asia/Tokyo")
        now = datetime.datetime(2100, 1, 1, tzinfo=datetime.UTC)
        self.enterContext(mock.patch.object(_submit, "time")).time = now.timestamp
        eta, expires = "2100-01-01T09:01:00+09:00", now + datetime.timedelta(minutes=2)
        (task,) = sent(app, eta=eta, expires=expires, time_limit=0.5)
        times = [task[f"{name}_ms"] for name in ("delay", "expires", "timeout")]
        self.assertEqual(times, [60_000, 120_000, 1000])

    def test_priorities_keep_the_order_of_the_old_broker(self):
        for app, expected in [
            (application(broker_url=REDIS), "high medium medium low"),
            (application({"priorities": "redis"}), "high medium medium low"),
            (application(broker_url=RABBITMQ), "low medium medium high"),
            (application(task_queue_max_priority=3), "low medium high high"),
            (application(broker_url=RABBITMQ, task_default_priority=5), "low low medium high"),
        ]:
            levels = [sent(app, priority=one)[0]["priority"] for one in (0, 1, 5, 9)]
            self.assertEqual(levels, expected.split())

    def test_a_priority_is_refused_if_nothing_says_its_order(self) -> None:
        self.assertEqual(len(sent(application(), priority=0)), 1)
        with self.assertRaisesRegex(ValueError, 'priorities="redis"'):
            sent(application(), priority=9)

    def test_a_declared_queue_is_not_copied_for_each_task(self) -> None:
        app, other = application(), celery.Celery(broker="memory://", set_as_current=False)
        sent(app)
        other.send_task("shop.mail")
        with mock.patch.object(Queue, "bind", autospec=True, side_effect=Queue.bind) as bind:
            sent(app)
            bind.assert_not_called()
            # An application with another broker still uses kombu's own method.
            other.send_task("shop.mail")
            bind.assert_called()

    def test_a_queue_that_only_a_call_names_is_declared(self) -> None:
        app, topic = application(), Exchange("per-call", "topic")
        sent(app)
        for name in "first", "second", "first":
            (task,) = sent(app, queue=Queue(name, topic, name))
            self.assertEqual(task["pool"], name)

    def test_routes_and_exchanges_choose_pools(self):
        topic, fanout = Exchange("media", "topic"), Exchange("all", "fanout")
        queues = [Queue("video", topic, "video.#"), Queue("a", fanout), Queue("b", fanout)]
        routes = {"mail.*": {"queue": "mail"}}
        app = application(task_queues=[*queues, Broadcast("everyone")], task_routes=routes)
        for options, pools in [
            ({}, ["default"]),
            ({"name": "mail.send"}, ["mail"]),
            ({"queue": "default"}, ["queue-default"]),
            ({"exchange": "media", "routing_key": "video.cut"}, ["video"]),
            ({"queue": "a"}, ["a", "b"]),
        ]:
            self.assertEqual([task["pool"] for task in sent(app, **options)], pools)
        with self.assertRaisesRegex(QueueNotFound, "audio.cut"):
            sent(app, exchange="media", routing_key="audio.cut")
        self.assertRaisesRegex(ImproperlyConfigured, "broadcast", sent, app, queue="everyone")

    def test_only_the_name_of_a_queue_selects_its_pool(self):
        app = application(task_default_queue="billing")
        pools = [sent(app, queue=queue)[0]["pool"] for queue in (None, "celery", "default")]
        self.assertEqual(pools, ["billing", "default", "queue-default"])

    def test_only_one_set_of_defaults_is_accepted(self) -> None:
        self.assertEqual(sent(application({"defaults": "0.5"}))[0]["pool"], "default")
        self.assertRaisesRegex(ValueError, '"0.5" or omitted', install_all, defaults="0.4")
        self.assertRaisesRegex(ValueError, '"0.5" or omitted', application, {"defaults": "0.6"})

    def test_a_key_template_does_not_evaluate_annotations(self):
        # Since Python 3.14, annotations are evaluated on demand without this import.
        future = "" if sys.version_info >= (3, 14) else "from __future__ import annotations\n"
        scope = {"__name__": "shop"}
        exec(f"{future}def total(prices: Undefined, customer: Undefined = 7): pass", scope)
        app = application()
        task = app.task(scope["total"], shared=False, lazy=False, bessemer={"key": "{customer}"})
        self.assertEqual(sent(app, task.name, [1])[0]["key"], "7")

    def test_bad_calls_are_refused(self):
        app = application()
        with self.assertRaisesRegex(EncodeError, "shop.mail has 1,0.* limit is 1,048,576"):
            sent(app, "shop.mail", "x" * (1 << 20))
        self.assertRaisesRegex(TypeError, "'uniq'", sent, app, bessemer={"uniq": 1})
        with self.assertRaisesRegex(ValueError, "is unique"):
            sent(app, bessemer={"unique": 1}, link=app.signature("next"))
        with self.assertRaisesRegex(ImproperlyConfigured, "task_protocol"):
            sent(application(task_protocol=1))

    def test_an_unreachable_cluster_is_an_operational_error(self):
        url = "http://127.0.0.1:1"
        self.set_variables(BESSEMER_URL=url, BESSEMER_PROJECT="p", BESSEMER_TOKEN="t")
        with self.assertRaisesRegex(OperationalError, f"not applied. {url}"):
            application().send_task("shop.mail")
        app, failures = application(), []
        with self.assertRaisesRegex(OperationalError, url):
            app.connection().ensure_connection(lambda error, _: failures.append(error), 1, 0, 0)
        self.assertEqual(len(failures), 1)
        channel = app.connection().channel()
        for call in [
            lambda: app.control.ping(timeout=1),
            lambda: app.control.revoke("a"),
            app.control.purge,
            lambda: channel.queue_declare("mail"),
            lambda: channel.client.llen("mail"),
        ]:
            self.assertRaisesRegex(OperationalError, url, call)

    def test_a_ping_does_not_outwait_its_timeout(self):
        node = self.enterContext(Receiver())
        self.set_variables(BESSEMER_URL=node.url(""), BESSEMER_PROJECT="p", BESSEMER_TOKEN="t")
        self.enterContext(mock.patch("bessemer._client.RANDOM.uniform", return_value=5))
        self.enterContext(mock.patch("time.sleep"))

        def ping(timeout):
            """The second try would succeed, after a pause of 5 seconds."""
            outage = Reply(503, body=b'{"code": "NoLeader", "detail": "none"}')
            node.script("/v1/projects/p/workers", outage, Reply(body=b'{"workers": []}'))
            return application().control.ping(timeout=timeout)

        self.assertEqual(ping(600), [])
        self.assertRaises(OperationalError, ping, 1)


class MemoryBroker(unittest.TestCase):
    """No cluster is configured."""

    def setUp(self):
        variables = {"BESSEMER_DIR": str(self.enterContext(temporary_directory()))}
        self.enterContext(mock.patch.dict(os.environ, variables, clear=True))

    def add_task(self, **settings):
        app = application(broker_url="memory://", **settings)

        @app.task(shared=False, bessemer={"unique": True})
        def add(a, b):
            return a + b

        return add

    def test_tasks_stay_in_the_process(self):
        for backend in "cache+memory://", None:
            add = self.add_task(result_backend=backend, task_default_queue=celery.uuid())
            result = add.delay(1, 2)
            self.assertEqual(result.state, "PENDING")
            result.revoke()
            self.assertEqual(add.app.control.purge(), 1)

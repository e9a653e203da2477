"""The ways in of Django and Celery, for test_ways_in.py."""

import datetime
from unittest import mock

from django.core.management import call_command
from django.db import connection, transaction
from django.utils import timezone

import bessemer
import bessemer.celery
import bessemer.django.setup
from bessemer.celery._options import CELERY_OPTIONS
from bessemer.django import outbox, submit_on_commit
from celery import Celery, chord
from orders import tasks
from outbox_support import patient_writer, submitted
from ways_in_support import Matrix, Way, of_call, of_callback

# The arguments of `send_task` for each option that Celery has under its own name.
CELERY_ARGUMENTS = {
    "delay": lambda value: {"countdown": value},
    "expires": lambda value: {"expires": value},
    "priority": lambda value: {"priority": 9},
    "pool": lambda value: {"queue": value},
    "timeout": lambda value: {"time_limit": value},
    "reference": lambda value: {"task_id": value},
    "traceparent": lambda value: {},
    "tracestate": lambda value: {},
    "accept_unknown": lambda value: {},
}


def setUpModule():
    call_command("migrate", run_syncdb=True, verbosity=0)


def after_a_crash(submit):
    """The process dies at the commit, so the job exists only if it has a row."""

    def crash(*args):
        with transaction.atomic():
            submit(*args)
            connection.run_on_commit.clear()
        call_command("bessemer_outbox", "retry", "--all", stdout=mock.Mock())

    return crash


def celery_way(publish, *, mode=None, **more):
    app = Celery("ways", set_as_current=False)
    app.conf.task_default_queue = "idle"
    bessemer.celery.install(app, outbox=mode, priorities="rabbitmq")

    def submit(code, options, tag):
        own = {name: value for name, value in options.items() if name not in CELERY_OPTIONS}
        headers = {name: value for name, value in options.items() if name.startswith("trace")}
        given = {"task_id": tag, "bessemer": own, "headers": headers}
        for name in options.keys() - own.keys():
            given |= CELERY_ARGUMENTS[name](options[name])
        publish(app.signature(code, [tag], **given))

    def direct(options, tag):
        return {"reference": tag, "priority": "low", "pool": "idle", **options}

    return Way(submit, direct=direct, **more)


class Ways(Matrix):
    def setUp(self):
        self.enterContext(patient_writer())

    def test_django_and_celery(self):
        def publish(signature):
            signature.apply_async()

        def publish_in_chord(signature):
            chord([signature], signature.app.signature("job"), app=signature.app).apply_async()

        shared = {"unique", "replace", "supersede", "delay_max", "once"}
        own = tuple(name for name in Way._field_defaults["options"] if name not in shared)
        self.check_ways(
            {
                "submit": of_call(after_a_crash(bessemer.Call.submit)),
                "submit_on_commit": of_call(transaction.atomic(submit_on_commit)),
                "outbox.submit": of_call(outbox.submit),
                "member": of_call(
                    after_a_crash(lambda call: bessemer.group([call]).submit()), "Member"
                ),
                "callback": of_callback(after_a_crash(bessemer.Group.submit)),
                "Celery": celery_way(publish),
                "Celery's outbox": celery_way(after_a_crash(publish), mode="all"),
                "Celery's chord": celery_way(publish_in_chord, options=own),
            }
        )
        for name in shared:
            with self.assertRaisesRegex(ValueError, "cannot be in a group"):
                options = {"unique": "u"} if name != "once" else {}
                value = {"replace": True, "supersede": 1, "delay_max": 1}.get(name, "v")
                celery_way(publish_in_chord).submit("job", options | {name: value}, "refused")

    def test_django_tasks(self):
        """Its API has only a priority, a queue and a start."""
        task = tasks.ship.using(priority=1, run_after=timezone.now() + datetime.timedelta(hours=2))
        after_a_crash(task.enqueue)("enqueued")
        (found,) = (one for one in submitted() if one["code"] == "orders.tasks.ship")
        hours = round((found["delayed_until_ms"] - found["created_at_ms"]) / 3_600_000)
        self.assertEqual((found["priority"], hours), ("high", 2))

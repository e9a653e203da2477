"""Two tasks at a time meet while they use Django, Flask, Sentry and OpenTelemetry."""

import importlib
import threading

from asgiref.sync import sync_to_async
from django import db
from django.conf import settings

import bessemer
import flask
import observed
import sentry_sdk
from opentelemetry import trace

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}})
importlib.import_module("bessemer.django.setup")
BOTH, SEEN = threading.Barrier(2, timeout=60), {}


def meet(name):
    flask.g.name = name
    sentry_sdk.set_tag("name", name)
    db.connection.ensure_connection()
    BOTH.wait()
    trace_id = trace.get_current_span().get_span_context().trace_id
    SEEN[name] = flask.g.name, f"{trace_id:032x}", db.connections["default"]
    raise ValueError(name)


@bessemer.task
def threaded(name):
    meet(name)


@bessemer.task
async def awaiting(name):
    await sync_to_async(meet)(name)


@bessemer.task
def seen(name):
    in_flask, trace_id, connection = SEEN[name]
    [event] = [one for one in observed.EVENTS if one["exception"]["values"][0]["value"] == name]
    return [in_flask, trace_id, event["tags"]["name"], connection.connection is None]

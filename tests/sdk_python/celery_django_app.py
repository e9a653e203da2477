"""A Celery application with Django, Sentry and OpenTelemetry, and its own settings module."""

import os

from django.db import connection, transaction

import bessemer.celery
import sentry_sdk
from celery import Celery, shared_task, signals
from opentelemetry import trace
from opentelemetry.instrumentation.celery import CeleryInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from sentry_sdk.integrations.celery import CeleryIntegration

DATABASE = os.path.join(os.environ["CELERY_TEST_DIR"], "db.sqlite3")
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": DATABASE}}
CELERY_BROKER_URL = CELERY_RESULT_BACKEND = "redis://127.0.0.1:1"
CELERY_TASK_DEFAULT_QUEUE = "shop"
events = []

os.environ["DJANGO_SETTINGS_MODULE"] = "celery_django_app"
app = Celery("shop")
app.config_from_object("django.conf:settings", namespace="CELERY")
bessemer.celery.install(app)


class Transport(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            error = event["exception"]["values"][-1]
            events.append([error["value"], event["contexts"]["trace"]["trace_id"]])


@signals.worker_process_init.connect
def instrument(**_):
    sentry_sdk.init(
        "http://key@127.0.0.1:1/1",
        transport=Transport,
        release="1",
        traces_sample_rate=1,
        auto_enabling_integrations=False,
        integrations=[CeleryIntegration()],
    )
    trace.set_tracer_provider(TracerProvider())
    CeleryInstrumentor().instrument()


@shared_task
def decline():
    connection.cursor().execute("select 1")
    raise ValueError("declined")


@shared_task
def observe():
    trace_id = trace.get_current_span().get_span_context().trace_id
    return {"events": events, "trace": trace_id, "is_connected": bool(connection.connection)}


def check():
    instrument()
    with sentry_sdk.start_span(name="checkout") as sentry_span, transaction.atomic():
        decline.apply_async_on_commit(task_id="on-commit")
    assert isinstance(app.AsyncResult("on-commit").get(60, propagate=False), ValueError)
    with trace.get_tracer(__name__).start_as_current_span("checkout") as span:
        seen = observe.delay().get(60)
    assert seen == {
        "events": [["declined", sentry_span.trace_id]],
        "trace": span.get_span_context().trace_id,
        "is_connected": False,
    }, seen

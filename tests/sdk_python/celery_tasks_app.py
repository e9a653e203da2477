"""The application of test_celery_tasks.py. Its tasks and hooks record what happens in files."""

import json
import os
import pathlib
import signal
import threading

import bessemer.celery
from celery import Celery, Task, group, signals
from celery.exceptions import Ignore, Reject, SoftTimeLimitExceeded
from celery.utils.log import get_task_logger
from celery.worker.request import Request

app = Celery("tasks", broker="redis://127.0.0.1:1/0", backend="redis://127.0.0.1:1/1")
bessemer.celery.install(app)
app.conf.task_routes = {"*.fragile": "fragile"}
app.conf.accept_content = ["json", *os.environ.get("ALSO_ACCEPT", "").split()]


def path(name):
    return pathlib.Path(os.environ["CELERY_TEST_DIR"], f"record-{name}")


def records(name):
    lines = path(name).read_text().split("\n")[:-1] if path(name).exists() else []
    return list(map(json.loads, lines))


def record(name, value):
    with path(name).open("a") as file:
        file.write(json.dumps(value) + "\n")
    return len(records(name))


def record_signal(signal, **_):
    record(f"worker-{os.environ.get('WORKER_NAME')}", signal.name)


class AuditedRequest(Request):
    def on_timeout(self, soft, timeout):
        record(self.id, f"timeout soft={soft}")
        super().on_timeout(soft, timeout)

    def on_failure(self, *args, **kwargs):
        record(self.id, "Request.on_failure")
        super().on_failure(*args, **kwargs)


class Audited(Task):
    Request = AuditedRequest

    def __call__(self, *args, **kwargs):
        record(self.request.id, "call")
        return super().__call__(*args, **kwargs)

    def before_start(self, task_id, *_):
        record(task_id, "before_start")

    def on_success(self, _result, task_id, *_):
        record(task_id, "on_success")

    def on_retry(self, _error, task_id, *_):
        record(task_id, "on_retry")


class LostAfterSuccessors(Task):
    """Its first run waits to be killed, after Celery has published what follows it."""

    acks_late = True


def after_task(task, task_id, state, **_):
    if isinstance(task, Audited):
        record(task_id, f"postrun {state}")
    if isinstance(task, LostAfterSuccessors) and record(task_id, "ran") == 1:
        threading.Event().wait()


if os.environ.get("BESSEMER_WORKER"):
    signals.task_postrun.connect(after_task)
    for name in "init", "process_init", "ready", "process_shutdown", "shutdown":
        getattr(signals, f"worker_{name}").connect(record_signal)


@app.task
def echo(value):
    return value


@app.task
def show(value):
    return repr(value)


@app.task
def note(*_results, name):
    return record(name, "ran")


@app.task(bind=True)
def context(self):
    print("printed")
    get_task_logger(__name__).warning("logged")
    return {name: self.request.get(name) for name in ("id", "headers", "delivery_info")}


@app.task(bind=True, base=Audited, max_retries=2, default_retry_delay=0)
def flaky(self, failures):
    if self.request.retries < failures:
        raise self.retry(exc=KeyError("not yet"))
    return [self.request.retries, self.request.headers]


@app.task(
    bind=True,
    autoretry_for=(OSError,),
    default_retry_delay=0,
    bessemer={"key": "customer-{customer}", "unique": True},
)
def sync(self, customer, failures=0):
    if self.request.retries < failures:
        raise OSError("down")
    return self.request.retries


@app.task(bind=True)
def count_down(self, left):
    if left:
        self.retry(args=[left - 1], countdown=0, throw=False)
    record(self.request.id, left)


@app.task(bind=True)
def ignored(self):
    self.update_state(state="SKIPPED")
    raise Ignore()


@app.task(bind=True, acks_late=True)
def rejected(self, requeue):
    if not self.request.delivery_info["redelivered"]:
        raise Reject("busy", requeue=requeue)
    return "redelivered"


@app.task(base=Audited)
def hang():
    try:
        while True:
            signal.pause()
    except SoftTimeLimitExceeded:
        return "cleaned up"


@app.task(bind=True, base=LostAfterSuccessors)
def fragile(self, action):
    if action == "fail":
        raise ValueError(action)
    if action == "replace":
        raise self.replace(group(note.si(name=f"member-{index}") for index in range(2)))


@app.task
def note_error(_task_id):
    """With one parameter, an error callback is published instead of called."""
    record("errback", "ran")

"""The application of test_celery_results.py. Tasks record their effects in files."""

import os
import pathlib
import threading
import time

import bessemer.celery
from celery import Celery, Task, chord, signals
from celery.worker.request import Request


def path(name):
    return pathlib.Path(os.environ["CELERY_TEST_DIR"], name)


def lines(name):
    return path(name).read_text().splitlines() if path(name).exists() else []


def append(name, line):
    with open(path(name), "a") as file:
        file.write(f"{line}\n")


app = Celery("results", backend=os.environ.get("KEPT_BACKEND"))
app.conf.result_extended = True
task = app.task(shared=False)
bessemer.celery.install(app)


class Declined(Exception):
    pass


@task
def echo(value):
    return value


@task
def multiply(a, b):
    return a * b


@task
def record(value, name):
    append(name, value)
    return value


@task
def decline(*_, size=1):
    raise Declined("x" * size, 402)


@app.task(shared=False, bind=True)
def quote(self, gate):
    url = "db://app:" + "hunter2" + "@db"
    self.update_state(state="PROGRESS", meta={"done": 1, "sources": [url]})
    while not path(gate).exists():
        time.sleep(0.01)
    raise Declined(url, 402)


@task
def record_error(request, error, traceback, name):
    append(name, type(error).__name__)


@task
def spawn():
    echo.delay("child")


@app.task(shared=False, bind=True, track_started=True)
def steps(self, *gates):
    for index, gate in enumerate(gates):
        while not path(gate).exists():
            time.sleep(0.01)
        self.update_state(state="PROGRESS", meta={"done": index + 1})
    return len(gates)


@app.task(shared=False, bind=True)
def retry_once(self, value):
    if not self.request.retries:
        raise self.retry(countdown=0)
    return value


@app.task(shared=False, bind=True)
def replace(self, signature):
    return self.replace(app.signature(signature))


@app.task(shared=False, bind=True)
def extend(self):
    self.add_to_chord(echo.s(2))
    return 1


@app.task(shared=False, time_limit=1)
def hang():
    threading.Event().wait()


@task
def crash():
    os._exit(3)


def crash_once(name):
    append(name, "run")
    if len(lines(name)) == 1:
        os._exit(3)


class Rerun(Task):
    acks_late = reject_on_worker_lost = True


def pause(celery_id: str, step: str) -> None:
    """Reports that `step` has been reached, and waits until the test opens its gate."""
    append(f"{celery_id}-reached", step)
    while not path(f"{celery_id}-{step}").exists():
        time.sleep(0.01)


@task
def paused(value: object, celery_id: str, step: str, failing: str) -> object:
    pause(celery_id, step)
    if step == failing:
        raise Declined(step)
    return value


class PausedRequeue(Request):
    def reject(self, requeue: bool = False) -> None:
        pause(self.id, "requeue")
        super().reject(requeue)


def replace_then_crash(self: Task, failing: str = "") -> None:
    """The steps `member` and `last` of its replacement race with its `requeue` and `rerun`."""
    own = self.request.id
    if lines(f"{own}-runs"):
        pause(own, "rerun")
    self.update_state(state="PROGRESS")
    header = [echo.s(1), paused.s(2, own, "member", failing)]
    try:
        self.replace(chord(header, record.s(f"{own}-bodies")) | paused.s(own, "last", failing))
    finally:
        crash_once(f"{own}-runs")


replace_and_rerun = app.task(
    replace_then_crash, name="rerun", shared=False, bind=True, base=Rerun, Request=PausedRequeue
)
replace_and_fail = app.task(replace_then_crash, name="fail", shared=False, bind=True)


@app.task(shared=False, base=Rerun, ignore_result=True)
def counted(runs):
    append(runs, "run")
    return 7


@signals.before_task_publish.connect
def crash_before_publish(headers, **_):
    if name := headers.get("crash_before"):
        crash_once(name)


@signals.after_task_publish.connect
def crash_after_publish(headers, **_):
    if name := headers.get("crash_after"):
        crash_once(name)


@signals.task_failure.connect
def record_failure(sender, task_id, exception, **_):
    if sender.app is app:
        append(task_id, type(exception).__name__)


@signals.task_revoked.connect
def record_revocation(sender, request, terminated, expired, **_):
    if sender.app is app:
        append(request.id, f"{terminated=} {expired=}")

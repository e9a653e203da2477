"""The application of test_celery_chains.py."""

import os
import pathlib
import signal

import bessemer.celery
from bessemer.celery import _references
from celery import Celery, Task, signals

app = Celery("chains")
bessemer.celery.install(app)


def path(name):
    return pathlib.Path(os.environ["CELERY_TEST_DIR"], name)


def record(name, line):
    with path(name).open("a") as file:
        file.write(f"{line}\n")


@signals.task_postrun.connect
def after_task(task_id, kwargs, **_):
    """Runs between the publication of a successor and the end of its predecessor."""
    if successor := kwargs.get("watch"):
        record(task_id, "submitted" if "task" in _references.get(successor) else "carried")
    if kwargs.get("dies"):
        os.kill(os.getpid(), signal.SIGKILL)


@app.task(name="add")
def add(number, **_):
    return number + 1


@app.task(name="repeat")
def repeat(count, **_):
    return "x" * count


@app.task(name="length")
def length(text):
    return len(text)


class Hooked(Task):
    def on_success(self, *_):
        pass


@app.task(name="hooked", base=Hooked)
def hooked(number, **_):
    return number + 1


@app.task(name="narrow", bessemer={"max_unfinished": 1})
def narrow(number):
    return number


@app.task(name="single", bessemer={"max_unfinished": 1})
def single(number):
    return number + 1


@app.task(name="on_error")
def on_error(_request, error, _traceback):
    record("errors", type(error).__name__)

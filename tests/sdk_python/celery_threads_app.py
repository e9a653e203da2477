"""The application of test_celery_threads.py."""

import contextlib
import os
import sys
import time
from pathlib import Path

import bessemer.celery
from celery import Celery, current_task
from celery.exceptions import SoftTimeLimitExceeded

app = Celery("threads")
bessemer.celery.install(app, results=True)


def wait_for(gate):
    print("holding", current_task.request.id)
    Path(f"{gate}-{current_task.request.id}").touch()
    while not os.path.exists(gate):
        time.sleep(0.02)
    return [current_task.request.id, os.getpid()]


@app.task(shared=False)
def hold(gate):
    return wait_for(gate)


@app.task(shared=False, acks_late=True)
def hold_late(gate):
    return wait_for(gate)


@app.task(shared=False, soft_time_limit=0.3)
def soft():
    try:
        time.sleep(120)
    except SoftTimeLimitExceeded:
        return "cleaned up"


@app.task(shared=False, time_limit=1)
def hard():
    with contextlib.suppress(BaseException):
        time.sleep(120)


@app.task(shared=False)
def leave(is_crash):
    (os._exit if is_crash else sys.exit)(3)

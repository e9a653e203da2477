"""The application of test_celery_failover.py."""

import os
import pathlib
import time

import bessemer.celery
import celery

app = celery.Celery("failover")
app.conf.task_acks_late = True
bessemer.celery.install(app)


@app.task(name="square")
def square(number):
    return number * number, time.time()


@app.task(name="total")
def total(results):
    return sum(value for value, _ in results)


def hold(gate):
    """Never returns on the worker that the test kills."""
    if "DOOMED" in os.environ:
        pathlib.Path(os.environ["CELERY_TEST_DIR"], gate).touch()
        time.sleep(3600)
    return 1, 0


late = app.task(hold, name="late")
early = app.task(hold, name="early", acks_late=False)

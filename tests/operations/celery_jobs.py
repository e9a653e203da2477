"""The Celery application of test_celery.py. It uses only documented settings."""

import os
import pathlib
import time

from celery import Celery

DIRECTORY = pathlib.Path(os.environ["JOBS_DIRECTORY"])
# Jobs from this number on stay in flight until the test creates the file `go`.
HELD_FROM = 10

app = Celery("jobs", broker=os.environ["JOBS_BROKER_URL"])
app.conf.update(
    task_acks_late=True,
    broker_transport_options={
        "region": "us-east-1",
        "visibility_timeout": 4,
        "wait_time_seconds": 1,
        "polling_interval": 0.1,
    },
)


@app.task(name="record")
def record(number: int) -> None:
    (DIRECTORY / f"started-{number}").touch()
    for _ in range(1200):
        if number < HELD_FROM or (DIRECTORY / "go").exists():
            break
        time.sleep(0.05)
    (DIRECTORY / f"done-{number}").touch()

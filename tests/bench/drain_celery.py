"""The Celery application of `jobs_drain.py`. As a script, it submits COUNT jobs of SECONDS each."""

import os
import sys

import celery
import drain_job

url = os.environ.get("REDIS_URL")
app = celery.Celery("drain", broker=url and f"{url}/0", backend=url and f"{url}/1")
app.conf.task_acks_late = True
if not url:
    import bessemer.celery

    bessemer.celery.install(app)

job = app.task(drain_job.work, name="job")

if __name__ == "__main__":
    for number in range(int(sys.argv[1])):
        job.delay(number, float(sys.argv[2]))

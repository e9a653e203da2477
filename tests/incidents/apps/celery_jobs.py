"""One Celery application for both systems. With BESSEMER_CELERY_DISABLED=1, it uses Redis."""

import os

import bessemer.celery
from celery import Celery
from ledger import PREFIX, work

REDIS = os.environ.get("INCIDENT_REDIS", "redis://127.0.0.1:1")
app = Celery("incidents", broker=f"{REDIS}/0", backend=f"{REDIS}/1")
bessemer.celery.install(app)


@app.task(name=f"{PREFIX}celery")
def plain(job, seconds):
    work(job, seconds)


@app.task(name=f"{PREFIX}acks_late", acks_late=True)
def late(job, seconds):
    work(job, seconds)

"""The Celery application of the soak."""

from typing import Any

import bessemer.celery
import celery

app = celery.Celery("soak-celery")
# Results and chords must start to expire in the first third of the run.
app.conf.update(result_expires=120, result_chord_expires=120)
bessemer.celery.install(app)


def upper_on_retry(task: Any, text: str) -> str:
    if not task.request.retries:
        raise task.retry(countdown=0.1)
    return text.upper()


def join_texts(texts: list[str]) -> str:
    return "".join(texts)


upper = app.task(upper_on_retry, bind=True)
join = app.task(join_texts, acks_late=True)

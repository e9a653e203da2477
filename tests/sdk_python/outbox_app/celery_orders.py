import os

from django.db import transaction

import bessemer.celery
from celery import Celery

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "orders.settings")
app = Celery("orders")
bessemer.celery.install(app, outbox=os.environ.get("OUTBOX_MODE", "on_commit"))


@app.task(name="bill")
def bill(number):
    return number


@app.task(name="total")
def total(numbers):
    return sum(numbers)


@app.task(name="stubborn", bind=True)
def stubborn(self):
    """Both the retry and the replacement end their transaction with a rollback."""
    with transaction.atomic():
        if not self.request.retries:
            raise self.retry(countdown=0)
        return self.replace(bill.s(7))

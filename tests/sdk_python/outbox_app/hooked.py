"""A hook that runs every task in a transaction."""

from django.db import transaction

import bessemer
from orders.models import Order

bessemer.hooks.around_call(lambda call: transaction.atomic())


@bessemer.task
def place():
    bessemer.step("count", Order.objects.count)
    bessemer.step("create", lambda: Order.objects.create(number=1).number)

"""Places orders in a child process, which it kills at a random moment and replaces.

Usage: producer.py django|sqlalchemy|asyncio PAUSE_SECONDS. It ends when the file `stop` exists.
A tenth of the orders is rolled back, and another tenth is in a savepoint that is rolled back.
"""

import asyncio
import contextlib
import os
import random
import signal
import sys
import time

import sqlalchemy as sa
from django.db import transaction
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession

import alchemy_orders
import bessemer.django.setup  # noqa: F401
from orders.models import Order
from recorder import append, record

PAUSE_SECONDS = float(sys.argv[2])
INSERT = sa.text("INSERT INTO orders_order (number) VALUES (:number)")


def orders():
    """Yields each order's number and fate."""
    while True:
        number = random.getrandbits(50)
        (fate,) = random.choices(["commit", "rollback", "savepoint"], [8, 1, 1])
        append("begun", f"{number} {fate}")
        yield number, fate
        time.sleep(PAUSE_SECONDS)


def with_django():
    """The order is in either database. Sometimes the other has an inner transaction."""
    for number, fate in orders():
        own, other = random.sample(["default", "second"], 2)
        with transaction.atomic(own):
            with transaction.atomic(own):
                Order.objects.using(own).create(number=number)
                with transaction.atomic(other) if number % 4 == 0 else contextlib.nullcontext():
                    record.submit(number)
                transaction.set_rollback(fate == "savepoint", own)
            transaction.set_rollback(fate == "rollback", own)


def with_sqlalchemy():
    with orm.Session(alchemy_orders.engine) as session:
        for number, fate in orders():
            savepoint = session.begin_nested()
            session.execute(INSERT, {"number": number})
            alchemy_orders.outbox.submit(session, record.call(number))
            savepoint.rollback() if fate == "savepoint" else savepoint.commit()
            session.rollback() if fate == "rollback" else session.commit()


async def with_asyncio():
    async with AsyncSession(alchemy_orders.engine) as session:
        for number, fate in orders():
            savepoint = await session.begin_nested()
            await session.execute(INSERT, {"number": number})
            await alchemy_orders.outbox.asubmit(session, record.call(number))
            await (savepoint.rollback() if fate == "savepoint" else savepoint.commit())
            await (session.rollback() if fate == "rollback" else session.commit())


STYLES = {
    "django": with_django,
    "sqlalchemy": with_sqlalchemy,
    "asyncio": lambda: asyncio.run(with_asyncio()),
}

while not os.path.exists("stop"):
    if not (child := os.fork()):
        try:
            signal.alarm(60)  # In case its parent is killed.
            STYLES[sys.argv[1]]()
        except Exception as error:
            print(f"{type(error).__name__}: {error}"[:200], flush=True)
        finally:
            os._exit(1)
    # On a busy machine, only the longer lives get anything done.
    time.sleep(min(random.expovariate(1), 10))
    os.kill(child, signal.SIGKILL)
    append("kills", os.waitpid(child, 0)[1])

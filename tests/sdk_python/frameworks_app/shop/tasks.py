import django
from django.db import connection, transaction

import bessemer
import bessemer.django

if django.VERSION >= (6,):
    from django.tasks import signals, task
else:
    from django_tasks import signals, task

SIGNALS = []


def record(task_result, **_):
    SIGNALS.append([task_result.id, task_result.status])


for signal in signals.task_enqueued, signals.task_started, signals.task_finished:
    signal.connect(record)


class OutOfStock(Exception):
    pass


class Many(ExceptionGroup):
    pass


@task
def add(a, b):
    return a + b


@task(queue_name="mail", priority=-5)
def mail():
    return add.using(queue_name="bulk").enqueue(1, 1).id


@task
async def pair(a):
    return a, b"text"


@task
def fail():
    raise OutOfStock("no anvils")


@task
def fail_together():
    raise Many("all", [OutOfStock("anvils"), ExceptionGroup("Many", [KeyError("Many")])])


@task
def fail_quoting():
    raise OutOfStock("the supplier said:\nother.module.OutOfStock: no anvils")


@task(takes_context=True)
def by_year(context, sales):
    return {2024: sales, None: context.task_result.id}


@task(backend="retried", takes_context=True)
def second_try(context, word):
    if context.attempt == 1:
        raise KeyError(word)
    return [context.attempt, context.task_result.id, word]


def insert(name):
    connection.cursor().execute("INSERT INTO sales VALUES (%s)", [name])


@task(backend="retried")
def order():
    connection.cursor().execute("CREATE TABLE IF NOT EXISTS sales (name text)")
    with transaction.atomic():
        bessemer.step("kept", insert, "kept")
    with transaction.atomic():
        bessemer.step("rolled back", insert, "rolled back")
        assert bessemer.current().retry
    rows = connection.cursor().execute("SELECT name FROM sales ORDER BY name DESC")
    return [name for (name,) in rows]


@task
def enqueue_in_a_transaction():
    with transaction.atomic():
        return add.enqueue(1, 2).id


@task
def seen_signals(id):
    return [status for seen, status in SIGNALS if seen == id]

import django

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


@task(backend="retried", takes_context=True)
def second_try(context, word):
    if context.attempt == 1:
        raise KeyError(word)
    return [context.attempt, context.task_result.id, word]


@task
def seen_signals(id):
    return [status for seen, status in SIGNALS if seen == id]

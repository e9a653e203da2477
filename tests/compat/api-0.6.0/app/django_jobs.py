"""A project with every option of the backend for `django.tasks`.

As a program, it prints how the backend behaves, as JSON. It needs no cluster.
"""

import importlib
import importlib.util
import json

import django
from django.conf import settings
from django.db import transaction

import bessemer.django
import bessemer.testing

OPTIONS = {
    "retries": 3,
    "retry_on": OSError,
    "retry_delay": "2s",
    "retry_delay_max": "1m",
    "timeout": 90,
    "soft_timeout": 60,
    "memory_mib": 256,
    "warm_min": 0,
    "max_concurrency": 8,
    "key_concurrency": 2,
    "rate": "100/s",
    "burst": 10,
    "key_rate": "20/m",
    "key_burst": 5,
    "instance_concurrency": 4,
    "secrets": ["API_KEY"],
    "allow": ["post:audit"],
    "on_abort": "report",
    "at_most_once": True,
    "revision": "latest",
    "limit": "shared",
    "max_unfinished": 1000,
    "keep_successes": "1h",
    "keep_failures": "30d",
    "disconnect_grace": "5m",
    "accept_unknown": True,
}
BACKEND = {"BACKEND": "bessemer.django.Backend"}
settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    TASKS={
        "default": {**BACKEND, "QUEUES": ["default", "mail"], "OPTIONS": OPTIONS},
        "deferred": {**BACKEND, "ENQUEUE_ON_COMMIT": True},
    },
)
django.setup()
# Before Django 6, the package is a backport with another name.
tasks = importlib.import_module(
    "django.tasks" if importlib.util.find_spec("django.tasks") else "django_tasks"
)


@tasks.task(priority=1, queue_name="mail")
def every_option(number: int) -> None:
    pass


@tasks.task(backend="deferred")
def after_commit() -> None:
    pass


def submits_around_commit(submit) -> dict[str, int]:
    with bessemer.testing.record() as calls:
        with transaction.atomic():
            submit()
            before = len(calls)
        return {"before the commit": before, "after the commit": len(calls)}


if __name__ == "__main__":
    backend, call = every_option.get_backend(), bessemer.function("other").call()
    features = ("async_task", "defer", "get_result", "priority")
    behavior = {
        "supports": {name: getattr(backend, f"supports_{name}") for name in features},
        "enqueue": submits_around_commit(lambda: every_option.enqueue(1)),
        "ENQUEUE_ON_COMMIT": submits_around_commit(after_commit.enqueue),
        "submit_on_commit": submits_around_commit(lambda: bessemer.django.submit_on_commit(call)),
    }
    print(json.dumps(behavior))

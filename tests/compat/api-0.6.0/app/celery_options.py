"""A Celery application with every option of `install`, of a task and of a call.

As a program, it sends two tasks, and prints which result backend each configuration gets, as JSON.
"""

import json
import os

import bessemer.celery
from celery import Celery

app = Celery("released")
bessemer.celery.install(app, defaults="0.5", results=True, rerun_lost=True, priorities="redis")

LIMITS = {"max_concurrency": 8, "key_concurrency": 2, "instance_concurrency": 4}
RATES = {"rate": "100/s", "burst": 20, "key_rate": "20/m", "key_burst": 5}
ACCESS = {"secrets": ["API_KEY"], "allow": ["post:audit"]}
SHARED = {"limit": bessemer.Limit("shared", max_concurrency=8), "max_unfinished": 1000}
TIMES = {"keep_successes": "1h", "keep_failures": "30d", "disconnect_grace": "5m"}
CALLS = {"key": "customer-{customer}", "unique": True, "label": lambda customer: f"for {customer}"}


@app.task(name="every-option", bessemer=LIMITS | RATES | ACCESS | SHARED | TIMES | CALLS)
def every_option(customer: int) -> None:
    pass


@app.task(name="celery-options", priority=9, rate_limit="1.5/m", time_limit=90)
def celery_options() -> None:
    pass


def results_are_in(**options: object) -> str:
    other = Celery("other", backend="cache+memory://", set_as_current=False)
    bessemer.celery.install(other, defaults="0.5", **options)
    is_replaced = type(other.backend).__module__.startswith("bessemer.")
    return "the cluster" if is_replaced else "result_backend"


if __name__ == "__main__":
    every_option.apply_async([7], task_id="templates")
    literals = {"key": "k", "unique": "u", "label": "l"}
    every_option.apply_async([8], task_id="literals", bessemer=literals)
    found = {f"results={one}": results_are_in(results=one) for one in (None, True, False)}
    os.environ["BESSEMER_CELERY_DISABLED"] = "1"
    print(json.dumps({**found, "BESSEMER_CELERY_DISABLED=1": results_are_in(results=True)}))

"""Celery tasks for the Python SDK. Each result names the SDK that ran.

As a program, it sends tasks to the queues in its arguments, and prints their results as JSON.
"""

import json
import pathlib
import sys

import bessemer.celery
from celery import Celery, chord, group

# The test names each SDK's directory after its release.
SDK = pathlib.Path(bessemer.__file__).parents[1].name

app = Celery("jobs")
bessemer.celery.install(app, defaults="0.5")


@app.task(name="visit")
def visit(visited: list) -> list:
    return [*visited, SDK]


@app.task(name="flaky", bind=True)
def flaky(self, visited: list, queue: str) -> list:
    if not self.request.retries:
        raise self.retry(args=[[SDK], queue], countdown=0, queue=queue)
    return [*visited, SDK]


@app.task(name="broken")
def broken() -> None:
    raise KeyError("broken")


def send(queue: str, other: str) -> dict:
    """The retry, the chain and the chord pass from the worker of one queue to that of the other."""

    def members() -> list:
        return [visit.s([]).set(queue=queue), visit.s([]).set(queue=other)]

    results = {
        "result": visit.apply_async([[]], queue=queue),
        "retry": flaky.apply_async([[], other], queue=queue),
        "group": group(members()).delay(),
        "chain": (visit.s([]).set(queue=queue) | visit.s().set(queue=other)).delay(),
        "chord": chord(members())(visit.s().set(queue=queue)),
    }
    failure = broken.apply_async(queue=queue).get(propagate=False)
    return {"failure": repr(failure), **{name: one.get() for name, one in results.items()}}


if __name__ == "__main__":
    first, second = sys.argv[1:]
    print(json.dumps({"sender": SDK, first: send(first, second), second: send(second, first)}))

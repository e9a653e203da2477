"""The Celery application that a worker runs for the data samples, and its client.

Released samples hold open chords and chains of these tasks, so keep their names and arguments.
"""

import json
import sys

import bessemer.celery
from celery import Celery, chord

app = Celery("chords")
# After a restore, a task can be assigned to the sample's dead worker until its lease has expired.
app.conf.task_acks_late = True
app.conf.beat_schedule = {"daily": {"task": "price", "schedule": 86_400, "args": [0]}}
bessemer.celery.install(app, defaults="0.5")


@app.task(name="price")
def price(loaves: int) -> int:
    return 3 * loaves


@app.task(name="bill")
def bill(prices: list[int]) -> list[int]:
    return prices


# These tasks are paused in a sample. Each turn of the test resumes one of them.
@app.task(name="fee_0")
def fee_0() -> int:
    return 100


@app.task(name="fee_1")
def fee_1() -> int:
    return 101


@app.task(name="fee_2")
def fee_2() -> int:
    return 102


@app.task(name="weigh")
def weigh(loaves: int) -> int:
    return 500 * loaves


# These successors are paused in a sample too.
@app.task(name="tax_0")
def tax_0(grams: int) -> int:
    return grams


@app.task(name="tax_1")
def tax_1(grams: int) -> int:
    return grams + 1


@app.task(name="tax_2")
def tax_2(grams: int) -> int:
    return grams + 2


# In a sample, this task has reached its `max_unfinished`.
@app.task(name="archive")
def archive(grams: int) -> str:
    return f"{grams} g"


def send() -> dict[str, object]:
    """Sends a chord for each turn, and a task to the queue `unserved`. Returns their ids."""
    chords = []
    for fee in fee_0, fee_1, fee_2:
        body = chord([price.s(1), fee.s(), price.s(2)])(bill.s())
        chords.append({"body": body.id, "group": body.parent.id})
    return {"chords": chords, "waiting": price.apply_async([5], queue="unserved").id}


def send_chains() -> dict[str, object]:
    """Sends a chain for each turn, and one that ends in `archive`. Returns the successors' ids."""
    *waiting, refused = ((weigh.s(2) | last.s())().id for last in (tax_0, tax_1, tax_2, archive))
    return {"waiting": waiting, "refused": refused}


def get(*ids: str) -> list[object]:
    return [app.AsyncResult(one).get(timeout=120) for one in ids]


if __name__ == "__main__":
    functions = {"send": send, "send_chains": send_chains, "get": get}
    print(json.dumps(functions[sys.argv[1]](*sys.argv[2:])))

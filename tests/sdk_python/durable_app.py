"""Functions with durable steps. Each effect appends a line to the file `log`."""

import asyncio
import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor

import bessemer


def effect(log, text):
    with open(log, "a") as file:
        print(text, file=file)
    return text


async def slow_effect(log, text):
    await asyncio.sleep(0.02)
    return effect(log, text)


def hold(log):
    effect(log, bessemer.step_key())
    while not os.path.exists(f"{log}.gate"):
        time.sleep(0.02)
    return bessemer.current().attempt


@bessemer.task
def ship(*parts):
    return parts


@bessemer.task(retries=1, retry_delay=0)
def fulfil(log):
    paid = bessemer.step("charge", effect, log, "charged")
    if not bessemer.current().retry:
        raise ConnectionError("no receipt")
    answer = bessemer.wait_signal("approved", timeout="3d")
    bessemer.sleep("cool-off", "10ms")
    return bessemer.wait_tasks("ship", [ship.call(paid, answer)])


@bessemer.task
async def gathering(log):
    steps = [bessemer.astep(name, slow_effect, log, name) for name in "abc"]
    results = await asyncio.gather(bessemer.await_signal("approved"), *steps)
    async with asyncio.TaskGroup() as group:
        group.create_task(bessemer.asleep("nap", "10ms"))
        shipped = group.create_task(bessemer.await_tasks("ship", [ship.call(*results)]))
    return shipped.result()


@bessemer.task
def catching(log, raises):
    try:
        return bessemer.wait_signal("approved")
    except BaseException:
        with contextlib.suppress(BaseException):
            bessemer.step("refund", effect, log, "refunded")
        assert not raises
        return "swallowed"


@bessemer.task
def impatient():
    try:
        return bessemer.wait_signal("early", timeout="10ms")
    except bessemer.WaitTimeout:
        return ["timed out", bessemer.wait_signal("late")]


@bessemer.task(retries=1)
def hoarding(count):
    """Each result has 1 MiB of JSON, which doubles in a request."""
    text = '"' * (2**19 - 1)
    intact = sum(bessemer.step(str(n), str, text) == text for n in range(count))
    return [intact, len(bessemer.wait_signal("approved"))]


@bessemer.task
def holding(log):
    bessemer.step("charge", effect, log, "charged")
    return bessemer.step("hold", hold, log)


@bessemer.task
def threading_without_context():
    with ThreadPoolExecutor() as pool:
        return pool.submit(bessemer.step, "lost", int).result()


@bessemer.task
def sharing_token(log):
    effect(log, bessemer.current()._variables["BESSEMER_TOKEN"])
    bessemer.wait_signal("approved")


@bessemer.task
def parent(n):
    return bessemer.wait_tasks("children", [ship.call(n), ship.call(-n)])


@bessemer.task
def stubborn(log):
    """Ignores a cancellation until the gate opens."""
    effect(log, "child")
    while not os.path.exists(f"{log}.gate"):
        with contextlib.suppress(BaseException):
            time.sleep(0.05)
    return "done"


@bessemer.task
def guardian(log):
    effect(log, "parent")
    return bessemer.wait_tasks("children", [stubborn.call(log)])

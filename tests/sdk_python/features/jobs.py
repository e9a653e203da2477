"""jobs.mjs has the same functions."""

import time

import bessemer
from bessemer import hooks

seen = {"starts": 0}
hooks.on_start(lambda: seen.update(starts=seen["starts"] + 1))


@hooks.around_call
def observe(info):
    seen["headers"] = info.headers
    yield


@bessemer.task(name="python.echo", codec="typed")
def echo(value):
    return value


@bessemer.task(name="python.inspect", codec="typed")
def inspect(value):
    return {**seen, "is_bytes": isinstance(value, bytes)}


@bessemer.task(
    name="python.flaky", retries=3, retry_delay=0, retry_on=bessemer.SoftTimeout, soft_timeout=0.3
)
def flaky():
    attempt = bessemer.current()
    if attempt.retry == 0:
        time.sleep(20)
    raise TypeError(f"retry {attempt.retry}, {attempt.retries_left} left")

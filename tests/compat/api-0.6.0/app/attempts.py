"""Functions with which a worker prints each kind of line."""

import time

import bessemer


@bessemer.task
def succeed() -> None:
    print("a line")


@bessemer.task(retries=0)
def fail() -> None:
    raise ValueError("an error")


@bessemer.task
def suspend() -> None:
    bessemer.wait_signal("a wait")


@bessemer.task(retries=0, timeout=1)
def time_out() -> None:
    time.sleep(600)


@bessemer.task(retries=0)
def hold() -> None:
    print("holding")
    time.sleep(600)

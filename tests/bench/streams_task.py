"""The short jobs of `streams.py`."""

import time

import bessemer

BATCH = 50


@bessemer.task
def empty(_: object = None) -> None:
    """Does nothing."""


@bessemer.task
def first() -> None:
    bessemer.current().emit("token")
    # The end of a job sends its items, which must not be what delivers this one.
    time.sleep(0.05)


@bessemer.task(batch=BATCH)
def batched(paths: list[str]) -> None:
    """Appends the size of its batch to the file that each item names."""
    with open(paths[0], "a") as sizes:
        sizes.write(f"{len(paths)}\n")
